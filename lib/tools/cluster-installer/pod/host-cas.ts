import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { isBootHost } from '../../../adapters/hosts-toml/boot-hosts.ts'
import { isEmbeddedMirror } from '../../../adapters/hosts-toml/embedded-mirror.ts'
import type { PreviousHosts } from '../../../adapters/hosts-toml/hosts-lookup.ts'
import { describeError } from '../../../base/core/errors.ts'
import { certificatesIn, systemCertificates } from '../../../base/system/host-ca-files.ts'
import { onHost, readHostRegistries } from './host-files.ts'

/** The CA files that the registries' hosts use, as paths on the host. */
export function caFilesOf(registries: ReadonlyMap<string, PreviousHosts>, certsDir: string): string[] {
  const files = registries
    .values()
    .flatMap(({ hosts, server, folder }) =>
      [...hosts, server]
        .flatMap((host) => (isEmbeddedMirror(host) || isBootHost(host) ? [] : (host.ca ?? [])))
        .map((file) => resolve(certsDir, folder, file)),
    )
  return [...new Set(files)]
}

/**
 * Copies the certificates that containerd trusts: the operating system's to `system.pem`, and each file of hosts.toml to its own
 * path below `target`. Private keys in those files are not copied. Unreadable files are skipped, so that the pod still starts.
 * @returns one line for each file of hosts.toml that was skipped
 */
export async function copyHostCas(root: string, certsDir: string, target: string): Promise<string[]> {
  const save = async (name: string, certificates: Iterable<string>) => {
    await mkdir(dirname(join(target, name)), { recursive: true })
    await writeFile(join(target, name), `${[...certificates].join('\n')}\n`)
  }
  await save('system.pem', await systemCertificates({}, (path) => onHost(root, path)))
  const registries = await readHostRegistries(root, certsDir).catch(() => new Map())
  const skipped: string[] = []
  for (const file of caFilesOf(registries, certsDir))
    await certificatesIn(onHost(root, file)).then(
      (certificates) => save(file, certificates),
      (error: unknown) => skipped.push(`cannot copy the CA file ${file}: ${describeError(error)}`),
    )
  return skipped
}
