import { join } from 'node:path'
import { advice } from '../../base/core/advice.ts'
import { someOf } from '../../base/core/some-of.ts'
import { readHosts } from './hosts-folder.ts'
import { effectiveHosts, foldersOf, hostOfFolder } from './hosts-lookup.ts'

/** One warning for each registry whose configuration in `folders` is lost when `config_path` becomes `certsDir`. */
export async function lostHostsWarnings(folders: readonly string[], certsDir: string): Promise<string[]> {
  const here = new Set((await readHosts(certsDir)).map(({ folder }) => folder))
  const lines: string[] = []
  for (const dir of folders.filter((folder) => folder !== certsDir)) {
    for (const state of await readHosts(dir).catch(() => [])) {
      const host = hostOfFolder(state.folder)
      if (state.hosts === 'unusable' || foldersOf(host).some((folder) => here.has(folder))) continue
      const place = join(dir, state.folder)
      const { hosts, server } = effectiveHosts(state)
      const [ca] = server.ca ?? []
      if (typeof state.hosts === 'object') {
        const subject = hosts.length === 0 ? 'its settings' : 'its hosts'
        lines.push(
          `containerd no longer reads ${place} or ${subject}: move it to ${certsDir}, or ${advice.set({ certsDir: dir })}`,
        )
      } else if (ca !== undefined) {
        const settings = `configs: {"${host}": {tls: {ca_file: ${join(place, ca)}}}}`
        lines.push(`containerd no longer reads ${place}: add this to registries.yaml: ${settings}`)
      }
    }
  }
  return lines
}

/**
 * Warns about existing hosts.toml files that take effect once `config_path` is set. They may list obsolete endpoints.
 */
export async function activatedHostsWarning(certsDir: string): Promise<string | undefined> {
  const hosts = (await readHosts(certsDir)).flatMap((state) => {
    const theirs = state.original ?? 'absent'
    const { hosts, server } = effectiveHosts({ ...state, hosts: theirs, files: [] })
    return hosts.length > 0 || server.url !== undefined ? [hostOfFolder(state.folder)] : []
  })
  if (hosts.length === 0) return undefined
  const names = someOf(hosts.map((host) => (host === '*' ? 'every other registry' : host)).sort())
  return `containerd has ignored ${certsDir} until now: check that the existing hosts.toml is still correct for ${names}`
}
