import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { RegistryControl, TransferReport } from '../../../lib/base/core/lookup.ts'
import { QuarantineList } from '../../../lib/mirror/routing/quarantine/list.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeCatalog, fakeMember, fakeMembership, recordingLog } from '../../support/fake-cluster.ts'
import { testControl } from '../../support/registry-control.ts'
import { testSelector } from '../../support/source-selector.ts'
import { makeTestCluster } from '../../support/test-trust.ts'
import { blobPath, digestOf, fetchFrom, peerOf, registry, SpecControl, startPlane } from './harness.ts'
import { misbehaviours, startHostilePeer } from './hostile-peer.ts'

const body = randomBytes(6_000_000)
const digest = digestOf(body)
let cluster: Map<string, CredentialSet>
const node = (name: string): CredentialSet => cluster.get(name) as CredentialSet
const open = new AsyncDisposableStack()

before(async () => {
  cluster = await makeTestCluster({ nodes: ['asking', 'liar'].map((name) => ({ name })) })
})

after(() => open.disposeAsync())

/** Delegates to the production control plane, and records transfer reports. */
class RealLookups extends SpecControl {
  readonly #control: RegistryControl

  constructor(control: RegistryControl) {
    super()
    this.#control = control
  }

  override lookup(query: Parameters<RegistryControl['lookup']>[0]): ReturnType<RegistryControl['lookup']> {
    return this.#control.lookup(query)
  }

  override transferred(report: TransferReport): void {
    super.transferred(report)
    this.#control.transferred(report)
  }
}

test('after the only holder sends corrupt data, a retry gets 404 without contacting it', async () => {
  const liar = open.use(
    await startHostilePeer(node('liar'), '127.0.11.111', body, misbehaviours['sends a wrong last byte']),
  )
  const peer = peerOf(node('liar'), liar.endpoint)
  const known = fakeMember('liar')
  const endpoints = [{ host: liar.endpoint.host, port: 5001 }]
  const member = {
    ...known,
    endpoints,
    record: {
      ...known.record,
      peerId: peer.peerId,
      p2p: endpoints,
      registryPort: peer.registryPort,
      certificateKeyHash: Buffer.from(peer.certificateKeyHash, 'hex'),
    },
  }
  const log = recordingLog()
  const list = new QuarantineList()
  const catalog = fakeCatalog({ registries: [registry], holders: { [`${registry} ${digest}`]: [member] } })
  const membership = fakeMembership([fakeMember('self', { self: true }), member])
  const control = new RealLookups(
    testControl({
      catalog,
      membership,
      mirrors: () => ({ names: [registry], wildcard: false }),
      selector: testSelector({
        catalog,
        membership,
        quarantine: { has: (peerId) => list.has(peerId, Date.now()) },
      }),
      quarantine: {
        markCorrupt: (peerId, wrong) => void list.add({ peerId, name: 'liar' }, wrong, Date.now(), 600_000),
      },
      log,
    }),
  )
  const asking = open.use(await startPlane(node('asking'), { host: '127.0.11.112', control }))
  const first = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest))
  assert.equal(first.end, 'early', 'the end of the body is held back, and it ends by FIN')
  assert.ok(first.body.equals(body.subarray(0, first.body.length)))
  await eventually(() => control.transfers.some(({ outcome }) => outcome === 'wrong-bytes'))
  const { requests } = liar.seen
  for (const range of [`bytes=${first.body.length}-`, undefined]) {
    const headers = range === undefined ? {} : { range }
    const next = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest), { headers })
    assert.equal(next.status, 404)
    assert.equal(next.headers['starling-reason-code'], 'holders-unusable')
  }
  assert.equal(liar.seen.requests, requests, 'it is not asked again')
  assert.ok(log.lines.some((line) => JSON.stringify(line).includes('do not match their digest')))
})
