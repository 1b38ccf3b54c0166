import { createPrivateKey, X509Certificate } from 'node:crypto'
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import type { TrustFiles } from '../core/config.ts'
import { ignoreErrors, systemErrorCode } from '../core/errors.ts'

/** PEM paths, absolute or relative to the hosts.toml. A single file contains both certificate and key. */
export type ClientFiles = readonly [cert: string] | readonly [cert: string, key: string]

const maxSizeBytes = 4 * 1024 * 1024
const certificate = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g

interface PemProblem {
  readonly problem: string
}

/** Why containerd could not use a file of CA certificates, with its path; undefined if it can. */
export async function caProblem(path: string): Promise<string | undefined> {
  const read = await readCa(path)
  return 'problem' in read ? read.problem : undefined
}

/** Returns why Go's `tls.X509KeyPair` would reject a client certificate and key. */
export async function clientProblem(files: ClientFiles): Promise<string | undefined> {
  const read = await readClient(files)
  return 'problem' in read ? read.problem : undefined
}

/** Reads the PEM files of a TLS client, or returns why containerd could not use them. */
export async function readClientTls(
  files: Pick<TrustFiles, 'serverCa' | 'clientCert' | 'clientKey'>,
): Promise<{ readonly ca: string; readonly cert: string; readonly key: string } | PemProblem> {
  const ca = await readCa(files.serverCa)
  if ('problem' in ca) return ca
  const client = await readClient([files.clientCert, files.clientKey])
  return 'problem' in client ? client : { ca: ca.text, ...client }
}

async function readCa(path: string): Promise<{ readonly text: string } | PemProblem> {
  const file = await readPem(path)
  if ('problem' in file || certificatesOf(file.text).length > 0) return file
  return { problem: `${path} holds no certificate` }
}

async function readClient([certPath, keyPath = certPath]: ClientFiles): Promise<
  { readonly cert: string; readonly key: string } | PemProblem
> {
  const [cert, key] = [await readPem(certPath), await readPem(keyPath)]
  if ('problem' in cert) return cert
  if ('problem' in key) return key
  const [first] = certificatesOf(cert.text)
  if (first === undefined) return { problem: `${certPath} holds no certificate` }
  try {
    return first.checkPrivateKey(createPrivateKey(key.text))
      ? { cert: cert.text, key: key.text }
      : { problem: `${keyPath} is not the key of ${certPath}` }
  } catch {
    return { problem: `${keyPath} contains no unencrypted private key` }
  }
}

async function readPem(path: string): Promise<{ readonly text: string } | PemProblem> {
  try {
    // Opening a named pipe must not block.
    await using handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK)
    const stat = await handle.stat()
    if (!stat.isFile()) return { problem: `${path} is not a file` }
    if (stat.size > maxSizeBytes) return { problem: `${path} is larger than 4 MiB` }
    return { text: await handle.readFile('latin1') }
  } catch (error) {
    const code = systemErrorCode(error)
    return { problem: code === 'ENOENT' ? `${path} does not exist` : `${path} cannot be read (${code})` }
  }
}

/** The valid certificates among the blocks of a PEM file. */
export function certificatesOf(text: string): X509Certificate[] {
  return (text.match(certificate) ?? []).flatMap(
    (block) => ignoreErrors(() => new X509Certificate(block)) ?? [],
  )
}
