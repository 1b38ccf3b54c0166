import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { wholeBody } from '../../../../lib/base/core/byte-range.ts'
import { toCandidate } from '../../../../lib/base/core/candidate.ts'
import { defaultRegistryLimits as limits } from '../../../../lib/mirror/registry/limits.ts'
import type { PeerAnswer, PeerRequest } from '../../../../lib/mirror/registry/peers/peer-client.ts'
import { TransferLimiter } from '../../../../lib/mirror/registry/transfer/plan/transfer-limiter.ts'
import { ThreadLoad } from '../../../../lib/mirror/registry/transfer/thread-load.ts'
import { runTransfer } from '../../../../lib/mirror/registry/transfer/transfer.ts'
import { TransferBudget } from '../../../../lib/mirror/registry/transfer/transfer-budget.ts'
import { startNoCheck } from '../../../../lib/mirror/registry/transfer/transfer-check.ts'
import { eventually } from '../../../support/eventually.ts'
import { fakeDigest, fakeMember } from '../../../support/fake-cluster.ts'
import { fc } from '../../../support/fast-check.ts'
import { singleFlow } from './single-flow.ts'

const mib = 2 ** 20
const sizeBytes = 40 * mib
const budgetBytes = 48 * mib
const digest = fakeDigest('layer')
const chunk = Buffer.alloc(mib)
const candidates = ['a', 'b', 'c', 'd'].map((name) => toCandidate(fakeMember(name)))
const outcomes = ['finished', 'cancelled', 'ended-early'] as const

/** The resources that the transfers of one worker share. */
class Worker {
  readonly budget = new TransferBudget(budgetBytes)
  readonly downloads = new TransferLimiter(limits.transfer.download, singleFlow())
  readonly bodies = new Set<object>()
  requests = 0
  hasStriped = false
  #nowMs = 0

  /** After `atMib`, the client disconnects or all holders fail, unless the transfer is to finish. */
  async transfer(outcome: (typeof outcomes)[number], atMib: number): Promise<void> {
    const client = new AbortController()
    let writtenMib = 0
    const write = async () => {
      this.hasStriped ||= this.budget.freeBytes < budgetBytes
      if (++writtenMib === atMib && outcome === 'cancelled') client.abort()
    }
    const stripes = { thresholdBytes: 4 * mib, maxHolders: 4 }
    const result = await runTransfer(
      { digest, path: '/', wanted: wholeBody, candidates, stripes, signal: client.signal },
      { begin() {}, write },
      {
        peers: {
          open: async (request) =>
            this.#respond(request, outcome === 'ended-early' ? atMib * mib : sizeBytes),
        },
        control: {
          progressed: async () => ({ action: 'stay', isFlowing: true }),
          isLastSource: async () => false,
          transferStarted: () => void this.requests++,
          transferred: () => void this.requests--,
        },
        budget: this.budget,
        downloads: this.downloads,
        limits,
        startCheck: startNoCheck,
        now: () => this.#nowMs,
      },
    )
    assert.equal(result.outcome, outcome)
  }

  #respond({ range, signal }: PeerRequest, breaksAt: number): PeerAnswer {
    const [start = 0, end = 0] = range?.match(/\d+/g)?.map(Number) ?? []
    const lengthBytes = end - start + 1
    const headers = {
      'docker-content-digest': digest,
      'content-length': String(lengthBytes),
      'content-range': `bytes ${start}-${end}/${sizeBytes}`,
    }
    let offset = start
    const body = {
      read: async () => {
        await settle()
        this.#nowMs += 50
        if (offset > end) return undefined
        if (offset >= breaksAt || signal.aborted) throw new Error('closed')
        offset += mib
        return chunk
      },
      end: (): void => void this.bodies.delete(body),
    }
    this.bodies.add(body)
    return { ok: true, head: { status: 206, lengthBytes, headers }, body }
  }
}

test('any mix of completed, failed and cancelled transfers releases its budget, slots and connections', async (t) => {
  // Only an idle thread reads stripes in parallel.
  t.mock.method(ThreadLoad.prototype, 'sinceLast', () => 0)
  const worker = new Worker()
  const { budget, downloads, bodies } = worker
  const transfer = fc.tuple(fc.constantFrom(...outcomes), fc.integer({ min: 1, max: 20 }))
  await fc.assert(
    fc.property(fc.array(transfer, { minLength: 1, maxLength: 3 }), async (transfers) => {
      await Promise.all(transfers.map(([outcome, atMib]) => worker.transfer(outcome, atMib)))
      await eventually(() => worker.requests === 0, { intervalMs: 1 })
      assert.deepEqual(
        [budget.freeBytes, budget.transfers, downloads.loadWith('').requests, bodies.size],
        [budgetBytes, 0, 0, 0],
      )
    }),
    { numRuns: 100, endOnFailure: true },
  )
  assert.ok(worker.hasStriped)
})
