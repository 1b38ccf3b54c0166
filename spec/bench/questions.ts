import { holdersOfImage, soleDigests } from '../../lib/cluster/catalog/replica/image-holders.ts'
import { replicaSize } from '../cluster/catalog/replica/replica-facts.ts'
import { seededRng } from '../sim/random.ts'
import type { Benchmark } from './benchmark.ts'
import { populate } from './lookup-population.ts'

const perOrigin = 1000
const images = 1000
const digestsOfImage = 12

function median(times: readonly number[]): number {
  return Number(([...times].sort((a, b) => a - b)[Math.floor(times.length / 2)] ?? 0).toFixed(2))
}

function timed(work: () => unknown): number {
  const startedMs = performance.now()
  work()
  return performance.now() - startedMs
}

/** The replica's memory use and the cost of queries across all inventories, at two cluster sizes. */
export const questions: Benchmark = {
  name: 'questions',
  title: `Catalog: memory use and queries across all inventories, ${perOrigin} digests per node`,
  async run(log, { quick }) {
    const rows: (string | number)[][] = []
    for (const origins of quick ? [1000] : [5000, 10_000]) {
      log(`filling a replica with ${origins} × ${perOrigin} digests`)
      const rng = seededRng(2026)
      const { state, digests, peers } = populate(origins, perOrigin, rng)
      const size = replicaSize(state)
      const forDigests = state.digests.table.sizeBytes
      const draw = <T>(list: readonly T[]) => list[Math.floor(rng.next() * list.length)]!
      const base = digests.slice(0, perOrigin / 5)
      const image = () => Array.from({ length: digestsOfImage }, (_, at) => draw(at < 8 ? base : digests))
      const whole = Array.from({ length: 5 }, () =>
        timed(() => {
          for (let each = 0; each < images; each += 1) holdersOfImage(state, [image()])
        }),
      )
      const sole = Array.from({ length: 21 }, () => timed(() => [...soleDigests(state, draw(peers))]))
      rows.push([
        origins,
        size.pairs,
        size.digests,
        Number(((size.sizeBytes - forDigests) / size.pairs).toFixed(2)),
        Number((forDigests / size.digests).toFixed(1)),
        Number((size.sizeBytes / 2 ** 20).toFixed(0)),
        Number((median(whole) / images).toFixed(3)),
        median(sole),
      ])
    }
    return {
      columns: [
        'nodes',
        'pairs',
        'digests',
        'bytes per pair',
        'bytes per digest',
        'MiB',
        'holders of a complete image (ms)',
        'digests unique to a node (ms)',
      ],
      rows,
      notes: [
        `An image has ${digestsOfImage} digests, eight of them from base images. Times are medians over batches of ${images} images, and over 21 nodes.`,
        'A fifth of each inventory belongs to base images that 90% of the nodes hold. The rest follows a Zipf distribution (exponent 0.9).',
      ],
    }
  },
}
