import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { cp, readdir, readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createConfig } from '../../../lib/base/config/create-config.ts'
import type { ErrorCode } from '../../../lib/base/core/errors.ts'
import { loadCredentials } from '../../../lib/cluster/trust/files.ts'
import { initTrust, type TrustNode } from '../../../lib/cluster/trust/init.ts'
import { renewTrust } from '../../../lib/cluster/trust/renew.ts'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const dayMs = 86_400_000
const node: TrustNode = { name: 'node-1', addresses: ['192.0.2.1', '2001:db8::1', 'one.example'] }

const load = (dir: string, name = node.name) =>
  loadCredentials(createConfig({ trust: { dir: join(dir, name) } }).trust, name, Date.now())

const contentOf = async (dir: string) =>
  new Map(
    await Promise.all(
      (await readdir(dir))
        .sort()
        .map(async (file) => [file, await readFile(join(dir, file), 'utf8')] as const),
    ),
  )

const isRefused = (code: ErrorCode, expected: ExpectedError) => errorWith({ code, ...expected })

describe('renewing certificates', () => {
  it('replaces expired certificates and preserves keys, names and identity', async () => {
    await using temp = await tempFolder()
    const dir = temp.path
    await initTrust({ dir, nodes: [node], days: 1, nowMs: Date.now() - 2 * dayMs })
    await assert.rejects(
      load(dir),
      isRefused('CERTIFICATE_EXPIRED', { reason: 'expired', values: ['starling trust renew'] }),
    )
    const before = await contentOf(join(dir, node.name))
    const { nodes, notAfterMs } = await renewTrust({
      dir,
      nodes: [{ name: node.name, addresses: [] }],
      days: 30,
    })
    const loaded = await load(dir)
    const after = await contentOf(join(dir, node.name))
    const changed = [...after].filter(([file, text]) => before.get(file) !== text).map(([file]) => file)
    assert.deepEqual(changed, ['client.crt', 'serving.crt'])
    assert.deepEqual(
      nodes[0]?.files.map((file) => file.slice(dir.length + 1)),
      ['node-1/serving.crt', 'node-1/client.crt'],
    )
    const serving = new X509Certificate(loaded.serving.certPem)
    assert.equal(serving.validToDate.getTime(), Math.floor(notAfterMs / 1000) * 1000)
    for (const address of node.addresses) {
      const isNamed = isIP(address) === 0 ? serving.checkHost(address) : serving.checkIP(address)
      assert(isNamed !== undefined, address)
    }
    assert.equal(serving.subjectAltName?.match(/IP Address/g)?.length, 4)
  })

  it('accepts new addresses', async () => {
    await using temp = await tempFolder()
    const dir = temp.path
    await initTrust({ dir, nodes: [node] })
    await renewTrust({ dir, nodes: [{ name: node.name, addresses: ['192.0.2.9'] }] })
    const serving = new X509Certificate((await load(dir)).serving.certPem)
    assert(serving.checkIP('192.0.2.9') !== undefined && serving.checkIP('192.0.2.1') === undefined)
  })

  it('changes nothing if a node is unknown or has a certificate from another CA', async () => {
    await using temp = await tempFolder()
    const [dir, other] = [join(temp.path, 'a'), join(temp.path, 'b')]
    await initTrust({ dir, nodes: [node] })
    const before = await contentOf(join(dir, node.name))
    const unknown = { name: 'node-2', addresses: [] }
    await assert.rejects(
      renewTrust({ dir, nodes: [node, unknown] }),
      isRefused('USAGE', { reason: 'missing', values: [join(dir, 'node-2'), 'starling trust init'] }),
    )
    await initTrust({ dir: other, nodes: [unknown] })
    await cp(join(other, 'node-2'), join(dir, 'node-2'), { recursive: true })
    await assert.rejects(
      renewTrust({ dir, nodes: [node, unknown] }),
      isRefused('CERTIFICATE_MISMATCH', { reason: 'untrusted', values: [/node-2\/(serving|client)\.crt: /] }),
    )
    assert.deepEqual(await contentOf(join(dir, node.name)), before)
  })

  it('hints at the trust init directory if the CA is missing', async () => {
    await using temp = await tempFolder()
    await assert.rejects(
      renewTrust({ dir: temp.path, nodes: [node] }),
      isRefused('USAGE', { values: [' CA ', '--dir'] }),
    )
  })
})
