import { readlinkSync } from 'node:fs'
import { join } from 'node:path'
import { isBootOnly } from '../../../adapters/hosts-toml/boot-hosts.ts'
import { readHosts } from '../../../adapters/hosts-toml/hosts-folder.ts'
import { hostOfFolder, type PreviousHosts, previousHosts } from '../../../adapters/hosts-toml/hosts-lookup.ts'
import { isK3sCertsDir } from '../../../adapters/hosts-toml/k3s-rules.ts'
import { ignoreErrors } from '../../../base/core/errors.ts'

/** Linux's limit for one path. */
const maxLinks = 40

/** Resolves a host's path below its mounted root. Linux would resolve an absolute link in the pod's own file system. */
export function onHost(root: string, path: string): string {
  const rest = path.split('/')
  let resolved = '/'
  for (let links = 0, name = rest.shift(); name !== undefined; name = rest.shift()) {
    const target =
      links < maxLinks ? ignoreErrors(() => readlinkSync(join(root, join(resolved, name)))) : undefined
    if (target === undefined) resolved = join(resolved, name)
    else {
      links += 1
      if (target.startsWith('/')) resolved = '/'
      rest.unshift(...target.split('/'))
    }
  }
  return join(root, resolved)
}

/**
 * The configuration of each registry that has a directory in the host's `certsDir`, without Starling's changes.
 * @throws StarlingError CONFIG_INVALID
 */
export async function readHostRegistries(
  root: string,
  certsDir: string,
): Promise<Map<string, PreviousHosts>> {
  const dirs = (await readHosts(onHost(root, certsDir))).filter(
    (dir) => dir.hosts !== 'unusable' && !dir.isCreated && !isBootOnly(dir),
  )
  const found = new Map(dirs.map((dir) => [dir.folder, { ...dir, isK3s: isK3sCertsDir(certsDir) }]))
  return new Map(
    dirs.map(({ folder }) => hostOfFolder(folder)).map((name) => [name, previousHosts(name, found)]),
  )
}
