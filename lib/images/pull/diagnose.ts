import { randomBytes } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { MirrorAccess } from '../../adapters/hosts-toml/registry-hosts.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { RequestSource } from '../../base/core/lookup.ts'
import type { RequestView } from '../../base/core/ops-view.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'
import { MirrorClient } from '../copies/mirror-client.ts'
import { hostsOrder } from './hosts-order.ts'
import { type Piece, pullImage } from './pull-image.ts'

/** One manifest or blob of a pull. */
export interface PulledPiece {
  readonly kind: Piece['kind']
  readonly digest: string
  readonly sizeBytes: number
  readonly durationMs: number
  readonly bytesPerSecond: number
  /** `unknown` if the operations API was unreachable. */
  readonly source: RequestSource | 'unknown'
  readonly peers: readonly { readonly name: string; readonly bytes: number }[]
  readonly reason: string
}

/** The result of `starling pull`, which is also its JSON output. */
export interface PullReport {
  readonly reference: string
  readonly platform: string
  readonly mirror: string
  /** Whether containerd is configured to use the mirror for this registry. */
  readonly asksMirror: boolean
  readonly digest: string | null
  readonly pieces: readonly PulledPiece[]
  readonly sizeBytes: number
  readonly durationMs: number
  /** The reason for the failure and containerd's fallback, or null on success. */
  readonly failure: string | null
}

export interface DiagnoseOptions {
  readonly mirror: MirrorAccess
  readonly certsDir: string
  readonly reference: Reference
  readonly platform: Platform
  /** Looks up how a request was served. Returns undefined if the operations API is unreachable. */
  readonly requestView: (id: string) => Promise<RequestView | undefined>
}

const viewTries = 20
const viewGapMs = 50

/**
 * Pulls an image through the local mirror, discards the data, and reports the source of each piece.
 * @throws StarlingError PEER_UNREACHABLE, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE
 */
export async function diagnosePull(options: DiagnoseOptions): Promise<PullReport> {
  const { reference, platform, certsDir } = options
  const order = await hostsOrder(certsDir, reference.registry, options.mirror.url)
  using mirror = await MirrorClient.open(options.mirror)
  const name = `pull-${randomBytes(9).toString('hex')}`
  const pieces: PulledPiece[] = []
  const startedMs = performance.now()
  let count = 0
  let ids: string[] = []
  const nextId = (): string => {
    count += 1
    ids.push(`${name}-${count}`)
    return `${name}-${count}`
  }
  let digest: string | null = null
  let failure: string | null = null
  try {
    await pullImage({
      mirror,
      reference,
      platform,
      nextId,
      async take(piece, bytes) {
        digest ??= piece.target.digest
        ids = []
        const beganMs = performance.now()
        let sizeBytes = 0
        for await (const chunk of bytes) sizeBytes += chunk.length
        const durationMs = performance.now() - beganMs
        pieces.push({
          kind: piece.kind,
          digest: piece.target.digest,
          sizeBytes,
          durationMs: rounded(durationMs),
          bytesPerSecond: Math.round(sizeBytes / Math.max(0.0001, durationMs / 1000)),
          ...sourceOf(await viewsOf(ids, options.requestView)),
        })
      },
    })
  } catch (error) {
    if (!(error instanceof StarlingError) || error.code !== 'NOT_FOUND') throw error
    failure = `${error.message}; ${fallbackText(order.next)}`
  }
  return {
    reference: formatReference(reference),
    platform: formatPlatform(platform),
    mirror: mirror.url,
    asksMirror: order.asksMirror,
    digest,
    pieces,
    sizeBytes: pieces.reduce((sum, piece) => sum + piece.sizeBytes, 0),
    durationMs: rounded(performance.now() - startedMs),
    failure,
  }
}

function fallbackText(next: readonly string[]): string {
  return next.length === 0
    ? 'containerd has no fallback, so a pull would fail'
    : `containerd would fall back to ${next.join(', then ')}`
}

/** Polls for the request reports, which the node records shortly after sending each body. */
async function viewsOf(
  ids: readonly string[],
  requestView: DiagnoseOptions['requestView'],
): Promise<RequestView[]> {
  const views: RequestView[] = []
  for (const id of ids) {
    for (let tries = 0; tries < viewTries; tries += 1) {
      try {
        const view = await requestView(id)
        if (view === undefined) return []
        views.push(view)
        break
      } catch (error) {
        if (!(error instanceof StarlingError) || error.code !== 'NOT_FOUND') throw error
      }
      await delay(viewGapMs)
    }
  }
  return views
}

/** Merges the reports of all requests for one manifest or blob. */
export function sourceOf(views: readonly RequestView[]): Pick<PulledPiece, 'source' | 'peers' | 'reason'> {
  const peers = new Map<string, number>()
  for (const { shares } of views) {
    for (const { peer, bytes } of shares) peers.set(peer, (peers.get(peer) ?? 0) + bytes)
  }
  const first = views.find(({ source }) => source === 'peer') ?? views[0]
  return {
    source: first?.source ?? 'unknown',
    peers: [...peers].map(([name, bytes]) => ({ name, bytes })),
    reason: views.map(({ reason }) => reason).join('; '),
  }
}

function rounded(durationMs: number): number {
  return Math.round(durationMs * 10) / 10
}
