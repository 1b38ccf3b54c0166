import { hash } from 'node:crypto'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { Rng } from '../../lib/base/core/ports.ts'
import { applyDelta } from '../../lib/cluster/catalog/replica/apply-delta.ts'
import { changeIds, hashBuckets } from '../../lib/cluster/catalog/replica/id-sets.ts'
import { installInventory } from '../../lib/cluster/catalog/replica/install.ts'
import { findHolders } from '../../lib/cluster/catalog/replica/lookups.ts'
import { forgetOrigin } from '../../lib/cluster/catalog/replica/replace.ts'
import type { ReplicaState } from '../../lib/cluster/catalog/replica/replica-state.ts'
import { allBuckets, setHashOf } from '../../lib/cluster/catalog/replica/set-hash.ts'
import { replicaSize } from '../cluster/catalog/replica/replica-facts.ts'
import { seededRng } from '../sim/random.ts'
import type { Benchmark } from './benchmark.ts'
import { populate } from './lookup-population.ts'

const origins = 5000
const perOrigin = 1000
const sampleLimit = 8

/** The median, p99 and maximum duration of single calls, in microseconds. */
function percentiles(times: Float64Array): [number, number, number] {
  times.sort()
  const at = (share: number) => Number((times[Math.floor((times.length - 1) * share)] ?? 0).toFixed(2))
  return [at(0.5), at(0.99), at(1)]
}

function timeLookups(
  state: ReplicaState,
  digests: readonly Digest[],
  lookups: number,
  rng: Rng,
): Float64Array {
  const times = new Float64Array(lookups)
  let checksum = 0
  for (let round = 0; round < lookups; round += 1) {
    const digest = digests[Math.floor(rng.next() * digests.length)]!
    // Load the digest into the CPU cache, where the digest of a freshly parsed request would be.
    checksum += digest.charCodeAt(8) + digest.charCodeAt(70)
    const startedNs = process.hrtime.bigint()
    findHolders(state, digest, sampleLimit, rng)
    times[round] = Number(process.hrtime.bigint() - startedNs) / 1000
  }
  if (checksum === 0) throw new Error('no digest was looked up')
  return times
}

/** Times deltas of 50 digests on random origins, including the set hash but not the signature check. */
function timeDeltas(state: ReplicaState, rounds: number, rng: Rng): Float64Array {
  const times = new Float64Array(rounds)
  const entries = [...state.origins.all()].filter((entry) => entry.checkpoint !== undefined)
  for (let round = 0; round < rounds; round += 1) {
    const entry = entries[Math.floor(rng.next() * entries.length)]!
    const addDigests = Buffer.concat(
      Array.from({ length: 50 }, (_, index) => hash('sha256', `new ${round} ${index}`, 'buffer')),
    )
    const ids = Array.from({ length: 50 }, (_, index) => state.digests.table.intern(addDigests, index * 32))
    const sets = {
      ...entry.sets,
      digests: changeIds(state.digests.table, entry.sets.digests, ids, new Set()),
    }
    const setHash = setHashOf(hashBuckets(state, sets, allBuckets))
    for (const id of ids) state.digests.freeUnreferenced(id)
    const known = entry.checkpoint!
    const next = { ...known, sequence: known.sequence + 1, setHash, count: known.count + 50 }
    const none = new Uint8Array(0)
    const change = { addDigests, removeDigests: none, addTags: [], removeTags: none }
    const startedMs = performance.now()
    const outcome = applyDelta(state, entry, next, change)
    times[round] = (performance.now() - startedMs) * 1000
    if (outcome !== 'applied') throw new Error(`a delta of the benchmark was ${outcome}`)
  }
  return times
}

/** Times the removal and reinstallation of inventories, in microseconds. The thread is blocked meanwhile. */
function timeInventories(state: ReplicaState, origins: number): Float64Array {
  const times: number[] = []
  for (const entry of [...state.origins.all()]
    .filter((each) => each.checkpoint !== undefined)
    .slice(0, origins)) {
    const { peerId } = entry
    const checkpoint = entry.checkpoint!
    const digests = new Uint8Array(entry.sets.digests.length * 32)
    const view = new DataView(digests.buffer)
    entry.sets.digests.forEach((id, index) => {
      state.digests.table.copyKey(id, view, index * 32)
    })
    const startedMs = performance.now()
    forgetOrigin(state, entry)
    const again = state.origins.add(peerId)!
    state.origins.setLive(again, true)
    const content = { digests, tags: [], buckets: undefined }
    const outcome = installInventory(state, again, checkpoint, content)
    times.push((performance.now() - startedMs) * 1000)
    if (outcome !== 'installed') throw new Error(`an inventory of the benchmark was ${outcome}`)
  }
  return Float64Array.from(times)
}

/** Lookup time, update time and memory use of the catalog replica in a large cluster. */
export const lookup: Benchmark = {
  name: 'lookup',
  title: `Catalog: ${origins} nodes × ${perOrigin} digests`,
  async run(log, { quick }) {
    const lookups = quick ? 20_000 : 200_000
    const rng = seededRng(2024)
    log(`filling a replica with ${origins} × ${perOrigin} digests`)
    const { state, digests, peers, longestMs } = populate(origins, perOrigin, rng)
    const size = replicaSize(state)
    const bytesOfDigests = state.digests.table.sizeBytes
    const pairBytes = size.sizeBytes - bytesOfDigests
    const base = digests.slice(0, perOrigin / 5)
    timeLookups(state, digests, lookups, rng)
    const every = percentiles(timeLookups(state, digests, lookups, rng))
    const common = percentiles(timeLookups(state, base, lookups, rng))
    const missing = Array.from(
      { length: 1000 },
      (_, index) => `sha256:${hash('sha256', `missing ${index}`)}` as Digest,
    )
    const misses = percentiles(timeLookups(state, missing, lookups, rng))
    for (const peer of peers.slice(0, 500)) state.origins.setLive(state.origins.get(peer)!, false)
    const masked = percentiles(timeLookups(state, base, lookups, rng))
    const inventories = percentiles(timeInventories(state, quick ? 50 : 500))
    const deltas = percentiles(timeDeltas(state, 1000, rng))
    return {
      columns: ['measurement', 'median', 'p99', 'max', 'unit'],
      rows: [
        ['lookup of any digest', ...every, 'µs'],
        ['lookup of a base digest (most nodes hold it)', ...common, 'µs'],
        ['lookup of a base digest, 10% of the nodes not live', ...masked, 'µs'],
        ['lookup of an unknown digest', ...misses, 'µs'],
        ['delta of 50 digests, applied and verified', ...deltas, 'µs'],
        ['inventory removed, reinstalled and verified', ...inventories, 'µs'],
        ['initial insertion of one inventory', '', '', Number(longestMs.toFixed(2)), 'ms'],
        ['distinct digests', size.digests, '', '', ''],
        ['(digest, holder) pairs', size.pairs, '', '', ''],
        ['memory per pair', Number((pairBytes / size.pairs).toFixed(2)), '', '', 'bytes'],
        ['memory per distinct digest', Number((bytesOfDigests / size.digests).toFixed(2)), '', '', 'bytes'],
        ['total size of typed arrays', Number((size.sizeBytes / 2 ** 20).toFixed(1)), '', '', 'MiB'],
      ],
      notes: [
        `${lookups} lookups per row after one warm-up pass, each timed individually and sampling up to ${sampleLimit} holders; an empty measurement takes about 0.1 µs.`,
        'A fifth of each inventory belongs to base images that 90% of the nodes hold. The rest follows a Zipf distribution (exponent 0.9).',
        'Memory per pair covers postings, inventories and cached bucket hashes. Memory per digest covers its row and its hash table slot.',
      ],
    }
  },
}
