import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { RecordFetcher } from '../../../../lib/cluster/membership/fetcher.ts'
import { encodeRecords, type RecordWithProof } from '../../../../lib/cluster/membership/machine/exchange.ts'
import { readRecord } from '../../../../lib/cluster/membership/machine/record.ts'
import { seededRng } from '../../../sim/random.ts'
import { quiet } from '../../catalog/replica/catalog-node.ts'
import { makeSigned } from './fixtures.ts'

const neighbour = 'neighbour' as PeerId
const stranger = 'stranger' as PeerId

/** A fetcher with one connected peer. `holders` have the record. */
function start(t: TestContext, holders: readonly PeerId[]) {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const signed = makeSigned()
  const given: RecordWithProof = { record: signed.bytes, attestation: new Uint8Array(1) }
  const asked: PeerId[] = []
  const accepted: string[] = []
  const fetcher = new RecordFetcher({
    rpc: {
      request: async (peer) => {
        asked.push(peer)
        return [...encodeRecords(holders.includes(peer) ? [given] : [])]
      },
      handle() {},
    },
    rng: seededRng(1),
    logger: quiet,
    connected: () => [neighbour],
    admit: ({ record }) => readRecord(record),
    accept: ({ hash }) => void accepted.push(hash),
  })
  const pass = async (ms: number) => {
    t.mock.timers.tick(ms)
    for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setImmediate(resolve))
  }
  return { fetcher, hash: signed.hash, asked, accepted, pass }
}

test('fetches immediately from a connected sender', async (t) => {
  const { fetcher, hash, asked, accepted, pass } = start(t, [neighbour])
  fetcher.want(hash, neighbour)
  await pass(30)
  assert.deepEqual([asked, accepted], [[neighbour], [hash]])
})

test('fetches once from a connected peer after a delay if the sender is not connected', async (t) => {
  const { fetcher, hash, asked, accepted, pass } = start(t, [neighbour, stranger])
  fetcher.want(hash, stranger)
  await pass(200)
  fetcher.want(hash, stranger)
  assert.deepEqual(asked, [])
  await pass(100)
  await pass(30)
  assert.deepEqual([asked, accepted], [[neighbour], [hash]])
})

test('falls back to the sender if connected peers keep lacking the record', async (t) => {
  const { fetcher, hash, asked, accepted, pass } = start(t, [stranger])
  fetcher.want(hash, stranger)
  for (let passedMs = 0; passedMs < 10_000; passedMs += 50) await pass(50)
  assert.deepEqual(asked, [neighbour, neighbour, neighbour, neighbour, stranger])
  assert.deepEqual(accepted, [hash])
})
