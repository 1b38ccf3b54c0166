import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, it } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import type { HolderRequest, TransferProgress, TransferReport } from '../../../../lib/base/core/lookup.ts'
import { within } from '../../../../lib/base/system/within.ts'
import { defaultRegistryLimits } from '../../../../lib/mirror/registry/limits.ts'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { fakeMember, fakeMembership } from '../../../support/fake-cluster.ts'
import { useLoopTime } from '../../../support/loop-time.ts'
import { testSelector } from '../../../support/source-selector.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, candidateOf, digestOf, fetchFrom, SpecControl, startIdle, startPlane } from '../harness.ts'
import { startHostilePeer } from '../hostile-peer.ts'

const cluster = await makeTestCluster({ nodes: ['puller', 'holder', 'other'].map((name) => ({ name })) })
const node = (name: string) => cluster.get(name) as CredentialSet
const mib = 2 ** 20

/** Applies the real selector, with a registry that sustains any rate if it is reachable. */
class FastRegistryControl extends SpecControl {
  readonly selector

  constructor({
    isMetered = false,
    isReachable = true,
    stallTimeoutMs = defaultRegistryLimits.stallTimeoutMs,
  } = {}) {
    super()
    const member = fakeMember('holder')
    this.selector = testSelector({
      membership: fakeMembership([
        { ...member, record: { ...member.record, peerId: node('holder').peerId } },
      ]),
      settings: () => ({ stallTimeoutMs, isMetered }),
      isReachable: async () => isReachable,
      checkAccess: async () => ({ access: isReachable ? 'serves' : 'absent', durationMs: 1 }),
    })
  }

  override async progressed(progress: TransferProgress) {
    const decision = await this.selector.progressed(progress, undefined)
    if (decision.action === 'release') this.selector.grew(progress.digest, mib, mib)
    return decision
  }

  override isLastSource(request: HolderRequest) {
    return this.selector.isLastSource(request)
  }

  override transferred(report: TransferReport): void {
    super.transferred(report)
    this.selector.finished(report)
  }
}

it('a holder that trickles data is left for the registry while no chunk arrives', async () => {
  const blob = randomBytes(mib)
  let requests = 0
  await using holder = await startHostilePeer(
    node('holder'),
    '127.0.11.3',
    blob,
    async ({ head, request, response }) => {
      if (request.method === 'HEAD')
        return void response.writeHead(200, { 'starling-upload': 'peers=1' }).end()
      // The first request keeps the holder from counting as stalled. The other never gets a response.
      if (++requests > 1) return
      head()
      for (let sent = 0; sent < 400 && !response.destroyed; sent++) {
        response.write(blob.subarray(sent, sent + 1))
        await elapse(50, 'a trickle of data')
      }
    },
  )
  const control = new FastRegistryControl()
  // Only the decision can end the requests in time.
  await using puller = await startPlane(node('puller'), { control, limits: { openBudgetMs: 60_000 } })
  puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
  const get = (digest: Digest) => fetchFrom(puller.endpoint, node('puller'), blobPath(digest))
  const first = get(digestOf(blob))
  await eventually(() => requests === 1)
  assert.deepEqual(
    (await Promise.all([first, get(digestOf(Buffer.from('other')))])).map(({ status }) => status),
    [404, 404],
  )
  assert.equal(control.selector.penaltyOf(node('holder').peerId)?.cause, 'slower-than-registry')
  // The starved request is repeated once per timeout, and not in a loop.
  assert.ok(requests <= 6, `${requests} requests`)
})

describe('the only holder, if its first three requests stall', { concurrency: true }, () => {
  useLoopTime()
  const blob = randomBytes(mib)
  const stallTimeoutMs = 600
  for (const [index, [where, isReachable, status, requests]] of (
    [
      ['before the headers', false, 200, 4],
      ['in the body', false, 200, 4],
      ['before the headers', true, 404, 1],
    ] as const
  ).entries())
    it(`${where}, is ${isReachable ? 'left for a reachable registry' : 'retried in a registry outage'}`, async () => {
      let seen = 0
      await using holder = await startHostilePeer(
        node('holder'),
        `127.0.11.${10 + index}`,
        blob,
        ({ head, response }) => {
          const isStalled = ++seen <= 3
          if (isStalled && where === 'before the headers') return
          head()
          if (isStalled) response.flushHeaders()
          else response.end(blob)
        },
      )
      const control = new FastRegistryControl({ isReachable, stallTimeoutMs })
      await using puller = await startPlane(node('puller'), { control, limits: { stallTimeoutMs } })
      puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
      const answer = await fetchFrom(puller.endpoint, node('puller'), blobPath(digestOf(blob)))
      assert.deepEqual([answer.status, seen], [status, requests])
    })
})

it('a decision ends a request immediately, also if only a few bytes are outstanding', async () => {
  const blob = randomBytes(10_000)
  await using holder = await startHostilePeer(node('holder'), '127.0.11.20', blob, ({ head, response }) => {
    head()
    response.write(blob.subarray(0, 5000))
  })
  class LeavingControl extends SpecControl {
    override async progressed() {
      return { action: 'leave', reason: 'slower-than-registry' } as const
    }
  }
  // A parent's timeout is this long.
  const limits = { stallTimeoutMs: 180_000 }
  await using puller = await startPlane(node('puller'), { control: new LeavingControl(), limits })
  puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
  const answer = fetchFrom(puller.endpoint, node('puller'), blobPath(digestOf(blob)))
  assert.equal((await within(10_000, answer)).status, 404)
})

describe('a holder that is slow for a good reason', { concurrency: true }, () => {
  for (const direction of ['upload', 'download'] as const) {
    it(`completes a small blob under the ${direction} limit, past the first-byte timeout`, async () => {
      const defaults = defaultRegistryLimits.transfer
      const transfer = { ...defaults, [direction]: { ...defaults[direction], bytesPerSecond: mib } }
      await using holder = await startPlane(node('holder'), { limits: { transfer } })
      await using puller = await startPlane(node('puller'), {
        control: new FastRegistryControl(),
        limits: { transfer, openBudgetMs: 3000 },
      })
      puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
      const blob = randomBytes(4 * mib)
      const answer = await fetchFrom(
        puller.endpoint,
        node('puller'),
        blobPath(holder.control.local.put(blob)),
      )
      assert.ok(answer.body.equals(blob), `status ${answer.status}, ${answer.body.length} bytes`)
    })
  }

  for (const [how, limits] of [
    ['is retried when one connection starves while another keeps flowing', {}],
    ['gets more time for its first byte while another connection keeps flowing', { openBudgetMs: 1000 }],
  ] as const)
    it(how, async () => {
      const blob = randomBytes(mib)
      let requests = 0
      await using holder = await startHostilePeer(
        node('holder'),
        '127.0.11.2',
        blob,
        async ({ head, response }) => {
          const number = ++requests
          if (number === 2) return
          head()
          let sent = 0
          for (; number === 1 && requests < 3 && sent < 100; sent++) {
            response.write(blob.subarray(sent, sent + 1))
            await elapse(50, 'a trickle of data')
          }
          response.end(blob.subarray(sent))
        },
      )
      const control = new FastRegistryControl({ isMetered: true })
      await using puller = await startPlane(node('puller'), { control, limits })
      puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
      const get = () => fetchFrom(puller.endpoint, node('puller'), blobPath(digestOf(blob)))
      for (const { body } of await Promise.all([get(), get()])) assert.ok(body.equals(blob))
    })

  it('reports how many peers are downloading from it', async () => {
    await using holder = await startPlane(node('holder'))
    const path = blobPath(holder.control.local.put(Buffer.alloc(32 * mib)))
    const headers = { 'starling-hop': '1' }
    await using _first = await startIdle(holder.endpoint, node('other'), path, headers)
    await using _second = await startIdle(holder.endpoint, node('other'), path, headers)
    const answer = await fetchFrom(holder.endpoint, node('puller'), path, { method: 'HEAD', headers })
    assert.match(String(answer.headers['starling-upload']), /^peers=2, requests=\d+$/)
  })
})
