// Tests the sources of a blob. It bypasses the local mirror, whose requests would rank peers, join flights and probe the registry.

import { createHash } from 'node:crypto'
import { listedLayerParameter, toCandidate } from '../../base/core/candidate.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { CandidatePeer } from '../../base/core/lookup.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { BlobRead, NeededBlob } from '../../base/core/rehearsal.ts'
import { within } from '../../base/system/within.ts'
import { readAnswerHead } from '../../mirror/registry/peers/answer-head.ts'
import type { HttpHead } from '../../mirror/registry/peers/http-head.ts'
import type { PeerClient } from '../../mirror/registry/peers/peer-client.ts'
import { maxCandidates } from '../../mirror/routing/ranking/order-candidates.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'

const probeTimeoutMs = 5000
/** A holder may hash a large blob before it serves the first range. */
const readTimeoutMs = 120_000
/** A pull shares its link with at most this much of a paused read. */
const pieceBytes = 4 * 2 ** 20

export type ProbedBlob = Omit<NeededBlob, 'isLocal'>

/** `unresponsive` names the holders that have sent no response. */
export type ProbeResult = 'local' | 'peer' | { readonly unresponsive: readonly string[] }

type HolderResult = 'served' | 'refused' | 'unresponsive'

export type SourceNetwork = Pick<PeerNetwork, 'catalog' | 'quarantine' | 'order' | 'store'> & {
  readonly membership: Pick<PeerNetwork['membership'], 'get' | 'self'>
  readonly imageAccess: { readonly requests: Pick<PeerNetwork['imageAccess']['requests'], 'canServe'> }
}

export interface BlobSourcesOptions {
  readonly network: SourceNetwork
  readonly peers: Pick<PeerClient, 'open' | 'slabs'>
  /** Resolves when no pull needs the node. */
  readonly yieldToPulls: () => Promise<void>
  readonly signal: AbortSignal
}

/** Lasts for one request, and so never relies on an old result. */
export class BlobSources {
  readonly #options: BlobSourcesOptions
  readonly #found = new Map<string, Promise<ProbeResult>>()
  /** The result of the first request to each peer, so that an unresponsive one costs one timeout. */
  readonly #firstProbes = new Map<string, Promise<HolderResult>>()
  /** By the member's id, because a rehearsal sends thousands of requests to the same few peers. */
  readonly #peers = new Map<string, CandidatePeer>()

  constructor(options: BlobSourcesOptions) {
    this.#options = options
  }

  /** Finds the blob in the store, or a holder that responds for it. */
  find(blob: ProbedBlob): Promise<ProbeResult> {
    return this.#found.getOrInsertComputed(pathOf(blob), async (path) => {
      if (this.#isLocal(blob)) return 'local'
      const unresponsive: string[] = []
      for (const holder of this.#holdersOf(blob)) {
        const { peerId } = holder.record
        const first = this.#firstProbes.get(peerId)
        const probe = first && (await first) === 'unresponsive' ? first : this.#probe(holder, blob, path)
        if (first === undefined) this.#firstProbes.set(peerId, probe)
        const result = await probe
        if (result === 'served') return 'peer'
        if (result === 'unresponsive') unresponsive.push(holder.record.name)
      }
      return { unresponsive }
    })
  }

  /** Reads one copy after another, until one has the right digest. */
  async verify(blob: ProbedBlob): Promise<BlobRead> {
    const own = this.#options.network.membership.self().record.name
    const copies = [
      ...(this.#isLocal(blob) ? [{ node: own, chunks: this.#readLocal(blob) }] : []),
      ...this.#holdersOf(blob).map((one) => ({ node: one.record.name, chunks: this.#readFrom(one, blob) })),
    ]
    const corruptOn: string[] = []
    for (const { node, chunks } of copies) {
      const digest = await digestOf(chunks).catch(() => this.#options.signal.throwIfAborted())
      if (digest === blob.digest) return { isIntact: true, corruptOn }
      if (digest !== undefined) corruptOn.push(node)
    }
    return { isIntact: false, corruptOn }
  }

  #isLocal({ registry, repository, digest, kind }: ProbedBlob): boolean {
    const { catalog, imageAccess } = this.#options.network
    const name = { registry, repository, digest: digest as Digest }
    return (
      catalog.hasLocal(registry, name.digest) &&
      imageAccess.requests.canServe(name, { from: 'containerd', isListedLayer: kind === 'layer' })
    )
  }

  #holdersOf({ registry, digest }: ProbedBlob): readonly Member[] {
    const { catalog, membership, quarantine, order } = this.#options.network
    const isUsable = (member: Member | undefined): member is Member =>
      member !== undefined &&
      isReachable(member.state) &&
      member.record.registryPort !== 0 &&
      !quarantine.has(member.record.peerId)
    const { peers } = catalog.findHolders(registry, digest as Digest, 4 * maxCandidates)
    return order(peers.map((peerId) => membership.get(peerId)).filter(isUsable)).slice(0, maxCandidates)
  }

  async #probe(holder: Member, blob: ProbedBlob, path: string): Promise<HolderResult> {
    const response = await this.#open(holder, 'HEAD', path)
    if (!response.ok) return 'unresponsive'
    response.body.end()
    return isServed(response.head, blob) ? 'served' : 'refused'
  }

  #open(holder: Member, method: 'HEAD' | 'GET', path: string, range?: string) {
    const { peers, signal } = this.#options
    const peer = this.#peers.getOrInsertComputed(holder.record.peerId, () => toCandidate(holder).peer)
    const timeoutMs = method === 'GET' ? readTimeoutMs : probeTimeoutMs
    return peers.open({ peer, method, path, range, timeoutMs, signal })
  }

  async *#readLocal({ digest }: ProbedBlob): AsyncGenerator<Uint8Array> {
    await using stack = new AsyncDisposableStack()
    const reader = stack.adopt(this.#options.network.store.reader(), (one) => one.close())
    const handle = await reader.open(digest as Digest)
    if (handle === undefined) throw new Error('the store lacks the blob')
    stack.defer(() => handle.close())
    const buffer = new Uint8Array(Math.min(handle.sizeBytes, pieceBytes / 4))
    for (let offset = 0; offset < handle.sizeBytes;) {
      await this.#options.yieldToPulls()
      const count = await handle.read(buffer, offset)
      if (count === 0) return
      offset += count
      yield buffer.subarray(0, count)
    }
  }

  async *#readFrom(holder: Member, blob: ProbedBlob): AsyncGenerator<Uint8Array> {
    // A manifest is at most as large as a piece.
    for (let offset = 0; offset < blob.sizeBytes; offset += pieceBytes) {
      await this.#options.yieldToPulls()
      let restBytes = Math.min(pieceBytes, blob.sizeBytes - offset)
      const range = isManifest(blob) ? undefined : `bytes=${offset}-${offset + restBytes - 1}`
      const response = await this.#open(holder, 'GET', pathOf(blob), range)
      using _ = { [Symbol.dispose]: () => response.ok && response.body.end() }
      const body = response.ok && isServed(response.head, blob, range) ? response.body : undefined
      while (restBytes > 0) {
        const chunk = body && (await within(readTimeoutMs, body.read()))
        if (chunk === undefined) throw new Error('the holder does not serve the blob')
        restBytes -= chunk.length
        yield chunk
        this.#options.peers.slabs.give(chunk)
      }
    }
  }
}

const isManifest = ({ kind }: ProbedBlob) => kind === 'index' || kind === 'manifest'

const isServed = ({ status, headers }: HttpHead, { digest }: ProbedBlob, range?: string) =>
  readAnswerHead(status, headers, { ranged: range !== undefined, digest: digest as Digest }).type === 'body'

function pathOf(blob: ProbedBlob): string {
  const { registry, repository, digest, kind } = blob
  const mark = kind === 'layer' ? `&${listedLayerParameter}=1` : ''
  return `/v2/${repository}/${isManifest(blob) ? 'manifests' : 'blobs'}/${digest}?ns=${encodeURIComponent(registry)}${mark}`
}

async function digestOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of chunks) hash.update(chunk)
  return `sha256:${hash.digest('hex')}`
}
