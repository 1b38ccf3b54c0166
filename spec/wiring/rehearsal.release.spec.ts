// A node's part of a rehearsal, through its ops socket. Each verdict is compared with a pull in an outage.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { BlobRead, PullQuery, PullVerdict } from '../../lib/base/core/rehearsal.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes } from './harness/features.ts'
import type { TestNode } from './harness/node.ts'
import { credentials, type PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
const settings = { flights: false, 'keepUsed.enabled': true, 'public.duringOutage': 'namespaces' }
const a = await cluster.start('a', settings)
const b = await cluster.start('b', settings)

const call = <Result>(node: TestNode, action: string, body: object) =>
  createOpsClient(node.at('ops.sock'), 100_000).admin<Result>(action, body)
const pullOf = ({ name }: Pick<PushedImage, 'name'>, more: Partial<PullQuery> = {}): PullQuery => ({
  image: name,
  namespace: 'shop',
  pullSecrets: ['secret'],
  hasCredentials: true,
  ...more,
})
const rehearse = async (node: TestNode, pulls: readonly PullQuery[], listsBlobs = false) =>
  (await call<{ verdicts: PullVerdict[] }>(node, 'rehearse-pulls', { pulls, listsBlobs })).verdicts
const codesOf = (verdicts: readonly PullVerdict[]) => verdicts.map(({ obstacle }) => obstacle?.code)

it('advises preparing for the outage, instead of waiting for its end', async () => {
  const absent = await cluster.registry.push()
  for (const { obstacle } of await rehearse(b, [pullOf(absent), pullOf(absent, { pullSecrets: [] })]))
    assert.match(obstacle?.fix ?? '', /^while the registry is up, run the workload once/)
})

it('predicts and verifies public pulls without a request to the registry, and stores nothing', async () => {
  const held = await cluster.seed(a, '*:1', { layers: [{ sizeBytes: 5 * 2 ** 20 }] })
  const absent = await cluster.registry.push()
  const pulls = [held, absent, { name: 'other.test/app' }, { name: 'Not a name' }].map((one) => pullOf(one))
  await becomes(async () => codesOf(await rehearse(b, pulls))[0], undefined)
  const requests: unknown[] = []
  {
    using _ = cluster.registry.intercept(({ url }) => requests.push(url))
    assert.deepEqual(codesOf(await rehearse(b, pulls)), [
      undefined,
      'no-holder',
      'not-mirrored',
      'invalid-name',
    ])
    for (const node of [a, b]) {
      const [{ blobs = [] } = {}] = await rehearse(node, [pullOf(held)], true)
      assert.deepEqual(
        blobs.map(({ kind, isLocal }) => [kind, isLocal]),
        ['manifest', 'config', 'layer'].map((kind) => [kind, node === a]),
      )
      for (const blob of blobs)
        assert.deepEqual(await call<BlobRead>(node, 'rehearse-read', blob), { isIntact: true, corruptOn: [] })
    }
  }
  assert.deepEqual([requests, b.holds(held)], [[], false])
  using _ = cluster.outage()
  assert.deepEqual([await b.pull(held), await b.pull(absent)], ['peers', 'failed'])
})

it("predicts a private pull for each pod, and that a stranger's pod would block it", async () => {
  const image = await cluster.seed(a, 'private/*:1')
  using running = a.schedule(image, 'shop')
  running.start()
  const pulls = [
    pullOf(image),
    pullOf(image, { namespace: 'guest' }),
    pullOf(image, { hasCredentials: false }),
  ]
  await becomes(async () => codesOf(await rehearse(b, pulls)), [undefined, 'private', 'private'])
  const [own, stranger] = await rehearse(b, pulls)
  assert.deepEqual(own, { blockedBy: [1] })
  assert.match(stranger?.obstacle?.fix ?? '', /^while the registry is up, run the workload once/)
  using _ = cluster.outage()
  using _own = b.schedule(image, 'shop')
  await b.containerd.pull(image.name, { credentials })
  using _guest = b.schedule(image, 'guest')
  assert.equal(await b.pull(image, credentials), 'failed')
})

it('accepts the pulls of thousands of workloads in one request, and rejects a request without any', async () => {
  const pulls = Array.from({ length: 2000 }, (_, index) => pullOf({ name: `other.test/team/app-${index}:1` }))
  assert.equal((await rehearse(b, pulls)).length, pulls.length)
  await assert.rejects(call(b, 'rehearse-pulls', {}), { code: 'USAGE' })
})
