import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'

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

/**
 * Reads a CA file that hosts.toml names. A pod sees few of its host's files, so the chart copies these below
 * `STARLING_HOST_CA_DIR`. Returns an empty string if the file is unreadable.
 */
export async function readHostCa(
  file: string,
  copiesDir = process.env.STARLING_HOST_CA_DIR,
): Promise<string> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '')
  return (await read(file)) || (copiesDir === undefined ? '' : read(join(copiesDir, file)))
}

/**
 * Reads the operating system's CAs as PEM, which Node.js would do only once. Omits those that Node.js includes, and unreadable files.
 * @param locate maps a path to its place in this process's file system
 */
export async function systemCertificates(
  { SSL_CERT_FILE, SSL_CERT_DIR }: NodeJS.ProcessEnv,
  locate = (path: string) => path,
): Promise<string[]> {
  const files = SSL_CERT_FILE ? [SSL_CERT_FILE] : [...systemFiles]
  for (const dir of SSL_CERT_DIR ? SSL_CERT_DIR.split(':') : systemDirs)
    for (const name of await readdir(locate(dir)).catch(() => [])) files.push(join(dir, name))
  const keyOf = (pem: string) => pem.replaceAll(/\s/g, '')
  const found = new Map<string, string>()
  for (const file of new Set(files.map((path) => locate(path))))
    for (const pem of await certificatesIn(file).catch(() => [])) found.set(keyOf(pem), pem)
  for (const pem of rootCertificates) found.delete(keyOf(pem))
  return [...found.values()]
}

/** @throws Error if the file is unreadable or has no certificate */
export async function certificatesIn(file: string): Promise<string[]> {
  const info = await stat(file)
  if (!info.isFile() || info.size > maxFileSizeBytes)
    throw new Error('it is not a regular file of at most 4 MiB')
  const certificates = (await readFile(file, 'latin1')).match(certificatePattern)
  if (certificates === null) throw new Error('it contains no PEM certificate')
  return certificates
}
