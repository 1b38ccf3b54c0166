import type { MemberRecord } from '../../base/core/peer.ts'
import { ownIdentity } from '../network/connection-failures.ts'
import type { ClusterHost } from '../network/host.ts'
import type { PeerAddresses } from '../network/peer-addresses.ts'
import type { CloneGuard } from './clone-guard.ts'

const connectTimeoutMs = 10_000

export interface CloneCheckParts {
  readonly cloneGuard: Pick<CloneGuard, 'isEarlier' | 'yieldTo'>
  readonly host: Pick<ClusterHost, 'connect' | 'connectionFailures'>
  readonly addresses: Pick<PeerAddresses, 'isOwn'>
}

/** Checks whether a record with this node's identity belongs to a running clone or to an earlier run at another address. */
export async function checkForClone(
  record: MemberRecord,
  { cloneGuard, host, addresses }: CloneCheckParts,
): Promise<void> {
  if (!cloneGuard.isEarlier(record)) return
  for (const endpoint of record.p2p.filter((one) => !addresses.isOwn(one))) {
    await host.connect(endpoint, connectTimeoutMs).catch(() => undefined)
    const isClone = host
      .connectionFailures()
      .some((one) => one.reason === ownIdentity && one.host === endpoint.host)
    if (isClone) cloneGuard.yieldTo(record)
  }
}
