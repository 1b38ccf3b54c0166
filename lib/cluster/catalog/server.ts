import type { PeerId } from '../../base/core/peer-id.ts'
import type { CatalogContext, MirroredRegistry } from './context.ts'
import { comparisonFrames, hashOrigins } from './replica/comparison.ts'
import { serveFetch } from './replica/serve-fetch.ts'
import { differingBuckets } from './replica/set-hash.ts'
import { encodeAnswer } from './replica/sync-answer.ts'
import { decodeRequest } from './replica/sync-request.ts'

/** Generates the response to a peer's request. A malformed request throws, which resets its stream. */
export function* answerRequest(
  context: CatalogContext,
  onPeerDiffers: (mirrored: MirroredRegistry, peer: PeerId) => void,
  from: PeerId,
  frame: Uint8Array,
): Generator<Uint8Array> {
  const request = decodeRequest(frame)
  if (request === undefined || context.stopped) return
  context.options.metrics.count('starling_catalog_requests_total', { kind: request.kind })
  const mirrored = context.registries.get(request.registry)
  if (mirrored === undefined) {
    yield encodeAnswer({ kind: 'comparison', mirrored: false, origins: [] })
  } else if (request.kind === 'fetch') {
    for (const answer of serveFetch(mirrored.state, request.wants)) {
      if (context.isOver(mirrored)) return
      yield answer
    }
  } else {
    const differs = differingBuckets(hashOrigins(mirrored.state), request.origins).length > 0
    if (differs && !request.answering) onPeerDiffers(mirrored, from)
    yield* comparisonFrames(mirrored.state, request.origins)
  }
}
