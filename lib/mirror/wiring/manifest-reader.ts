import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { readFully } from '../../base/core/bounded.ts'
import { wholeBody } from '../../base/core/byte-range.ts'
import { toCandidate } from '../../base/core/candidate.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import type { BlobReader, ContentStore } from '../../base/core/content-store.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName, Candidate } from '../../base/core/lookup.ts'
import type { FetchedContent } from '../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { within } from '../../base/system/within.ts'
import type { RunningMembership } from '../../cluster/membership/options.ts'
import { defaultRegistryLimits } from '../registry/limits.ts'
import { PeerClient } from '../registry/peers/peer-client.ts'
import { runTransfer } from '../registry/transfer/transfer.ts'
import type { TransferControl } from '../registry/transfer/transfer-attempt.ts'
import type { QuarantineService } from '../routing/quarantine/service.ts'
import { sourcePolicy } from '../routing/ranking/policy.ts'

const maxPeers = 3
/**
 * The timeout for all holders together, because containerd is waiting for a tag. It covers a new connection and a request
 * at a round trip of one second that has not been measured yet. A single unresponsive holder costs only the stall timeout.
 */
const timeoutMs = 4000
/** The timeout grows by this many measured round trips, to allow for TCP slow start on a large manifest. */
const roundTrips = 4
/** The next holder is requested after this time, so that unresponsive holders cost one timeout together. */
const headStartMs = 250
/** A holder that times out has been silent for long enough to count as unresponsive. */
const limits = {
  ...defaultRegistryLimits,
  stallTimeoutMs: sourcePolicy.toleratedTimeouts * defaultRegistryLimits.stallTimeoutMs,
}

/**
 * By serving content under a repository's name, a holder has confirmed that the content may be served under that name. The node relies
 * on that for this long, which covers the pull that follows.
 */
const justFetchedMs = 30_000

const keyOf = ({ registry, repository, digest }: BlobName) => `${registry}/${repository}@${digest}`
const ignore = () => {}

export interface BlobPlace extends BlobName {
  /** The route of the request. Default `manifests`. */
  readonly kind?: 'manifests' | 'blobs'
  /** Ignores the local store. */
  readonly isRemote?: boolean
}

export interface ManifestReader {
  /**
   * Reads and verifies a manifest or config from the local store or a peer. Returns undefined if none serves it in
   * time.
   */
  read(place: BlobPlace): Promise<Uint8Array | undefined>
  /** Reads from the local store, also before the catalog lists the blob. @throws if the store is unreadable */
  readLocal(digest: Digest): Promise<Uint8Array | undefined>
  /** The content that `read` has received from a peer under this name since a pull began, so that containerd's request needs no second transfer. */
  justFetched(blob: BlobName, sinceMs: number): FetchedContent | undefined
  close(): void
}

export interface ManifestReaderOptions {
  readonly catalog: CatalogService
  readonly membership: RunningMembership
  readonly store: ContentStore
  readonly quarantine: Pick<QuarantineService, 'has'>
  readonly order: (members: readonly Member[]) => readonly Member[]
  readonly roundTripMs: (peerId: PeerId) => number
  /** Called for a holder that has timed out, so that the pull does not wait for it again. */
  readonly onUnresponsive: (peerId: PeerId) => void
  readonly credentials: Credentials
  readonly clock: Clock
}

export function createManifestReader(options: ManifestReaderOptions): ManifestReader {
  const { catalog, membership, store, quarantine, credentials, clock } = options
  /** The store closes this reader when it stops. */
  let reader: BlobReader | undefined
  const peers = new PeerClient(credentials.current(), limits, clock)
  /** Discards all other reports, so that inspecting an image does not affect the ranking of peers. */
  const control: TransferControl = {
    transferStarted: ignore,
    progressed: async () => ({ action: 'stay', isFlowing: false }),
    isLastSource: async () => false,
    transferred({ peerId, outcome, bytes, durationMs }) {
      const isSilent = bytes === 0 && (outcome === 'stalled' || outcome === 'unreachable')
      if (isSilent && durationMs >= defaultRegistryLimits.stallTimeoutMs) options.onUnresponsive(peerId)
    },
  }
  const unsubscribe = credentials.subscribe((next) => peers.setCredentials(next))
  /**
   * Caches manifests from peers, because the same image is often inspected repeatedly. The key includes the repository,
   * because a peer may refuse the same digest under another name.
   */
  const fetched = new LRUCache<string, FetchedContent & { readonly atMs: number }>({
    maxSize: 4 * 2 ** 20,
    sizeCalculation: ({ bytes }) => bytes.length + 1,
  })

  async function readLocal(digest: Digest): Promise<Uint8Array | undefined> {
    reader ??= store.reader()
    const blob = await reader.open(digest)
    if (blob === undefined) return undefined
    try {
      if (blob.sizeBytes > maxManifestSizeBytes) return undefined
      const bytes = new Uint8Array(blob.sizeBytes)
      await readFully(blob, bytes)
      return `sha256:${hash('sha256', bytes)}` === digest ? bytes : undefined
    } finally {
      await blob.close()
    }
  }

  async function readRemote(place: BlobPlace): Promise<FetchedContent | undefined> {
    const { registry, digest } = place
    const holders = catalog
      .findHolders(registry, digest, 4 * maxPeers)
      .peers.flatMap((peerId) => membership.get(peerId) ?? [])
      .filter(
        ({ record, state }) =>
          isReachable(state) && record.registryPort !== 0 && !quarantine.has(record.peerId),
      )
    const candidates = options
      .order(holders)
      .slice(0, maxPeers)
      .map((member) => ({ ...toCandidate(member), roundTripMs: options.roundTripMs(member.record.peerId) }))
    if (candidates.length === 0) return undefined
    const distanceMs = Math.max(...candidates.map(({ roundTripMs }) => roundTripMs))
    const found = new AbortController()
    const signal = AbortSignal.any([
      found.signal,
      AbortSignal.timeout(Math.round(timeoutMs + roundTrips * distanceMs)),
    ])
    const reads: Promise<FetchedContent>[] = []
    for (const candidate of candidates) {
      const read = readFrom(candidate, place, signal)
      read.then(() => found.abort(), ignore)
      reads.push(read)
      await within(headStartMs + roundTrips * distanceMs, read).catch(ignore)
      if (found.signal.aborted) break
    }
    return Promise.any(reads).catch(() => undefined)
  }

  /** @throws Error if the holder does not serve it */
  async function readFrom(
    candidate: Candidate,
    place: BlobPlace,
    signal: AbortSignal,
  ): Promise<FetchedContent> {
    const { registry, repository, digest, kind } = place
    const chunks: Uint8Array[] = []
    const { outcome } = await runTransfer(
      {
        digest,
        path: `/v2/${repository}/${kind ?? 'manifests'}/${digest}?ns=${encodeURIComponent(registry)}`,
        wanted: wholeBody,
        candidates: [candidate],
        maxSizeBytes: maxManifestSizeBytes,
        urgent: true,
        signal,
      },
      { begin: () => {}, write: async (bytes) => void chunks.push(Uint8Array.from(bytes)) },
      { peers, control, limits, now: () => clock.monotonicMs() },
    )
    if (outcome !== 'finished') throw new Error(`${candidate.peer.name} did not serve ${digest}: ${outcome}`)
    // In the cache, a small Buffer would keep its pool of 64 KiB alive.
    return { bytes: new Uint8Array(Buffer.concat(chunks)), peer: candidate.peer.name }
  }

  return {
    readLocal,
    async read(place) {
      const { registry, digest } = place
      if (place.isRemote !== true && catalog.hasLocal(registry, digest)) {
        const bytes = await readLocal(digest).catch(() => undefined)
        if (bytes !== undefined) return bytes
      }
      const known = fetched.get(keyOf(place))
      if (known !== undefined) return known.bytes
      const content = await readRemote(place)
      if (content !== undefined) fetched.set(keyOf(place), { ...content, atMs: clock.monotonicMs() })
      return content?.bytes
    },
    justFetched(blob, sinceMs) {
      const known = fetched.peek(keyOf(blob))
      return known && known.atMs >= Math.max(sinceMs, clock.monotonicMs() - justFetchedMs) ? known : undefined
    },
    close() {
      unsubscribe()
      peers.close()
    },
  }
}
