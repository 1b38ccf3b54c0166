import { isReachable } from '../../base/core/peer.ts'
import { every } from '../../base/system/ticker.ts'
import { GoneMembers } from '../../cluster/peers/gone-members.ts'
import { createExpulsion } from '../../cluster/trust/expulsion.ts'
import { createRevocationGossip } from '../../cluster/trust/revocation-gossip.ts'
import { createPortRecheck } from '../../mirror/wiring/port-recheck.ts'
import { followCredentials, followMembers } from '../member-events.ts'
import { refreshAddresses } from '../node-membership.ts'
import type { ContentStage } from './content.ts'
import type { NetworkContext } from './context.ts'
import type { PeersStage } from './peers.ts'
import type { TransfersStage } from './transfers.ts'

const sweepIntervalMs = 30_000
/** The polling interval for the machine's addresses. */
const addressesIntervalMs = 2_000

/** Creates the background work that follows changes of members, credentials, addresses and the store. */
export function createUpkeep(
  { options, identity }: NetworkContext,
  parts: PeersStage & ContentStage & TransfersStage,
) {
  const { config, credentials, observer, clock, rng, log, metrics } = options
  const { addresses, link, attestations, host, rpc, membership, catalog, flights } = parts
  const { selector } = parts.sources
  const expelRevoked = createExpulsion({
    self: identity.peerId,
    membership,
    catalog,
    host,
    attestations,
    log,
  })
  const gone = new GoneMembers({ membership, catalog, host, clock, log })
  attestations.setLiveness((peerId) => {
    const state = membership.get(peerId)?.state
    return state !== undefined && isReachable(state)
  })
  const unsubscribers = [
    addresses.follow(host),
    followCredentials(credentials, identity, membership, expelRevoked),
    followMembers({ membership, catalog, host, gone, selector, flights, observer }),
  ]
  const timers: (() => void)[] = []
  return {
    revocations: createRevocationGossip({
      credentials,
      rpc,
      connector: host,
      file: config.trust.revocations,
      changed: options.trustChanged,
      log: log.child({ part: 'revocations' }),
      metrics,
    }),
    portRecheck: createPortRecheck({ peers: selector.sources.peers, membership, credentials, clock, rng }),
    /** Call it once all services are running. */
    startUpkeep(): void {
      expelRevoked(credentials.current())
      timers.push(
        every(config.auditIntervalMs, () => parts.audit(true)),
        every(sweepIntervalMs, () => gone.sweep()),
        every(addressesIntervalMs, () => refreshAddresses({ addresses, link, membership, host })),
      )
    },
    /** Also ends the subscriptions of a network that has never started. */
    stopUpkeep(): void {
      for (const unsubscribe of unsubscribers) unsubscribe()
      for (const stopTimer of timers.splice(0)) stopTimer()
    },
  }
}

export type UpkeepStage = ReturnType<typeof createUpkeep>
