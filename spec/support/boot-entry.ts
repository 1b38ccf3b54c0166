// The two ends of a boot entry: the files that a serving node mounts, and the registry settings of a new node.

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { bootFileNames, bootPath } from '../../lib/base/core/boot-entry.ts'
import type { Endpoint } from '../../lib/base/core/peer.ts'
import { type BootData, type BootKey, withBootHosts, withBootKey } from '../../lib/cluster/trust/boot-keys.ts'
import type { DataPlane } from '../../lib/mirror/registry/threads/data-plane.ts'
import { cellCount } from '../../lib/mirror/registry/transfer/shared-flow.ts'
import { reserveAddress } from './cluster/network.ts'

/** The Secret's data with both kinds of key. */
export async function createBootKeys(hosts: readonly string[] = []) {
  const full = await withBootKey(await withBootHosts({}, hosts, Date.now()), 'full', Date.now())
  const { data, key } = await withBootKey(full.data, 'public', Date.now())
  return { data, full: full.key, public: key }
}

/** Opens the boot entry of handlers that run in this thread. */
export async function openBootEntry(plane: DataPlane, data: BootData): Promise<Endpoint> {
  const endpoint = { host: reserveAddress(), port: 5005 }
  const serving = { certPem: data['tls.crt'] ?? '', keyPem: data['tls.key'] ?? '' }
  const listening = {
    endpoints: [endpoint],
    credentials: { serving, clientCaPem: data['ca.crt'] ?? '', ticketKeys: randomBytes(48) },
    clientsPem: data['clients.crt'] ?? '',
    awayUntilMs: new Float64Array(cellCount),
  }
  await plane.setBoot(listening, () => {})
  return endpoint
}

/** Resolves with the headers of the response. */
export async function askBootEntry(
  endpoint: Endpoint,
  { caPem: ca, certPem: cert, keyPem: key }: BootKey,
  path: string,
  options: RequestOptions = {},
): Promise<IncomingMessage> {
  // The certificate covers `localhost`, but not each loopback address.
  const outgoing = get({
    ...endpoint,
    servername: 'localhost',
    ca,
    cert,
    key,
    path,
    agent: false,
    ...options,
  })
  const [response] = await once(outgoing, 'response')
  return response.on('error', () => {})
}

export async function writeBootFiles(dir: string, data: BootData): Promise<void> {
  await mkdir(dir, { recursive: true })
  for (const name of Object.values(bootFileNames)) {
    await writeFile(join(dir, `${name}.new`), data[name] ?? '', { mode: 0o600 })
    await rename(join(dir, `${name}.new`), join(dir, name))
  }
}

/**
 * Writes a registry's directory of `certs.d`, with the boot entry before the registry.
 * @param server the lines that describe the registry
 */
export async function writeBootHosts(
  dir: string,
  server: string,
  address: string,
  key: BootKey,
): Promise<void> {
  await mkdir(dir, { recursive: true })
  await writeFile(join(dir, 'boot-ca.pem'), key.caPem)
  await writeFile(join(dir, 'boot-key.pem'), key.certPem + key.keyPem, { mode: 0o600 })
  const entry = [
    `[host."https://${address}${bootPath}"]`,
    'capabilities = ["pull", "resolve"]',
    'override_path = true',
    'ca = "boot-ca.pem"',
    'client = "boot-key.pem"',
  ]
  await writeFile(join(dir, 'hosts.toml'), [server, ...entry, ''].join('\n'))
}
