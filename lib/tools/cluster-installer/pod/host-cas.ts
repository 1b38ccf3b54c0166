import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { rootCertificates } from 'node:tls'
import { isEmbeddedMirror } from '../../../base/config/hosts/embedded-mirror.ts'
import type { PreviousHosts } from '../../../base/config/hosts/hosts-lookup.ts'
import { describeError } from '../../../base/core/errors.ts'
import { onHost, readHostRegistries } from './host-files.ts'

/** Containerd trusts the places that Go's crypto/x509 searches on Linux. */
const systemDirs = ['/etc/ssl/certs', '/etc/pki/tls/certs']
const systemFiles = [
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
  '/etc/pki/tls/cacert.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
]
const maxFileSizeBytes = 4 * 2 ** 20
const certificatePattern = /-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----/g

/** The CA files that the registries' hosts use, as paths on the host. */
export function caFilesOf(registries: ReadonlyMap<string, PreviousHosts>, certsDir: string): string[] {
  const files = registries
    .values()
    .flatMap(({ hosts, server, folder }) =>
      [...hosts, server]
        .flatMap((host) => (isEmbeddedMirror(host) ? [] : (host.ca ?? [])))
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
  await save('system.pem', await systemCertificates(root))
  const registries = await readHostRegistries(root, certsDir).catch(() => new Map())
  const skipped: string[] = []
  for (const file of caFilesOf(registries, certsDir))
    await certificatesIn(onHost(root, file)).then(
      (certificates) => save(file, certificates),
      (error: unknown) => skipped.push(`cannot copy the CA file ${file}: ${describeError(error)}`),
    )
  return skipped
}

/** Omits the CAs that Node.js includes, which would only cost memory. */
async function systemCertificates(root: string): Promise<Iterable<string>> {
  const files = [...systemFiles]
  for (const dir of systemDirs)
    for (const name of await readdir(onHost(root, dir)).catch(() => [])) files.push(join(dir, name))
  const keyOf = (pem: string) => pem.replaceAll(/\s/g, '')
  const found = new Map<string, string>()
  for (const file of new Set(files.map((path) => onHost(root, path))))
    for (const pem of await certificatesIn(file).catch(() => [])) found.set(keyOf(pem), pem)
  for (const pem of rootCertificates) found.delete(keyOf(pem))
  return found.values()
}

/** @throws Error if the file is unreadable or has no certificate */
async function certificatesIn(file: string): Promise<string[]> {
  const info = await stat(file)
  if (!info.isFile() || info.size > maxFileSizeBytes)
    throw new Error('it is not a regular file of at most 4 MiB')
  const certificates = (await readFile(file, 'latin1')).match(certificatePattern)
  if (certificates === null) throw new Error('it contains no PEM certificate')
  return certificates
}
