/** A round of the robustness suite (spec/robustness) in virtual time, so that hundreds of seeds take seconds. */
import assert from 'node:assert/strict'
import { shuffled } from '../../../lib/base/core/shuffled.ts'
import { digestOf } from '../../mirror/flights/planner/support.ts'
import { seededRng } from '../random.ts'
import { Cluster, type Outcome } from './cluster.ts'
import type { Fault } from './machine.ts'
import { type Layer, mbit, network } from './network.ts'

export interface FaultRound {
  readonly seed: number
  readonly sizeBytes: number
  readonly registryMbit: number
  readonly fault: Fault
  /** The victim is the only holder, or leads the largest layer of a new image. */
  readonly role: 'holder' | 'leader'
}

/** The rate of a link with the fault `slow`. */
export const slowMbit = 2

/** Between 10 and 30 layers, of which each has 60% of the size of the next larger one. */
export function unevenImage(
  { seed, sizeBytes }: Pick<FaultRound, 'seed' | 'sizeBytes'>,
  count?: number,
): readonly Layer[] {
  const rng = seededRng(seed)
  const ranks = [...Array(count ?? 10 + Math.floor(rng.next() * 21)).keys()]
  return shuffled(ranks, rng).map((rank) => ({
    digest: digestOf(`${seed} ${rank}`),
    sizeBytes: 2000 + Math.round(0.4 * sizeBytes * 0.6 ** rank),
  }))
}

/** Four nodes pull an image. The fault begins with the first data of the largest layer, or for some holders earlier. */
export async function runFaultRound(round: FaultRound, trace?: (line: string) => void): Promise<Outcome> {
  const { seed, registryMbit, fault, role } = round
  const timing = { nodeRoundTripMs: 1 + 5 * (seed % 3), spreadMs: 5 + 60 * (seed % 4) }
  const cluster = new Cluster(network(4, { seed, registryMbit, registryRoundTripMs: 5, ...timing }))
  cluster.trace = trace
  const layers = unevenImage(round)
  const { digest } = layers.reduce((a, b) => (a.sizeBytes > b.sizeBytes ? a : b))
  cluster.hold(role === 'holder' ? [0] : [], layers).start(layers)
  const receiver = () =>
    cluster.nodes.find(({ containerd }) => {
      const download = containerd.downloads.get(digest)
      return (
        download?.state === 'open' &&
        download.writtenBytes > 0 &&
        (role === 'holder' || download.host === 'registry')
      )
    })
  const isEarly = role === 'holder' && seed % 5 < 2
  for (let step = 0; !isEarly && receiver() === undefined && step < 1000; step++) await cluster.run(20)
  assert.ok(cluster.isRollingOut, `seed ${seed}: the rollout has ended before its fault`)
  const victim = (role === 'leader' && receiver()) || cluster.node(0)
  cluster.inject(victim, fault)
  if (fault === 'slow') for (const link of [victim.up, victim.down]) link.bytesPerSecond = slowMbit * mbit
  return await cluster.finish()
}
