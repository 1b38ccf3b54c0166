import { toCandidate } from '../../base/core/candidate.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { Clock, Rng, Service } from '../../base/core/ports.ts'
import { shuffled } from '../../base/core/shuffled.ts'
import { Poll } from '../../base/system/poll.ts'
import type { RunningMembership } from '../../cluster/membership/options.ts'
import { defaultRegistryLimits } from '../registry/limits.ts'
import { PeerClient } from '../registry/peers/peer-client.ts'
import type { PeerRecords } from '../routing/ranking/peer-records.ts'

const intervalMs = 5_000
const timeoutMs = 3_000
/** All probes share one abort signal, and Node.js warns if that has more than ten listeners. */
const maxProbes = 8

export interface PortRecheckOptions {
  readonly peers: Pick<PeerRecords, 'silence' | 'find' | 'responded'>
  readonly membership: Pick<RunningMembership, 'get'>
  readonly credentials: Credentials
  readonly clock: Clock
  readonly rng: Rng
}

/** Probes the registry ports that are reported as blocked, because no pull may try them for a long time after a repair. */
export function createPortRecheck({
  peers,
  membership,
  credentials,
  clock,
  rng,
}: PortRecheckOptions): Service {
  const stopping = new AbortController()
  const poll = new Poll(intervalMs, async () => {
    const blocked = peers
      .silence(clock.monotonicMs())
      .peers.flatMap(({ peerId }) => membership.get(peerId) ?? [])
      .filter(({ state }) => isReachable(state))
    if (blocked.length === 0) return
    const client = new PeerClient(credentials.current(), defaultRegistryLimits, clock)
    const request = { method: 'HEAD', path: '/v2/', timeoutMs, signal: stopping.signal } as const
    const probes = shuffled(blocked, rng)
      .slice(0, maxProbes)
      .map(async (member) => {
        const response = await client.open({ ...request, peer: toCandidate(member).peer })
        if (!response.ok) return
        response.body.end()
        const record = peers.find(member.record.peerId)
        if (record !== undefined) peers.responded(record)
      })
    await Promise.allSettled(probes)
    client.close()
  })
  return {
    start: async () => poll.start(),
    stop() {
      stopping.abort()
      return poll.stop()
    },
  }
}
