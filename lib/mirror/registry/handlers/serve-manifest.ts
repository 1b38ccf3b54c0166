import { hash } from 'node:crypto'
import { needsRegistry } from '../../../base/archive/embedded-data.ts'
import { wholeBody } from '../../../base/core/byte-range.ts'
import { type Found, foundIn, hasCandidates, type LookupTarget } from '../../../base/core/lookup.ts'
import { parseManifest } from '../../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { isUnchanged } from '../http/conditional.ts'
import type { RegistryRoute } from '../http/request.ts'
import type { Manifest } from '../local/verified-cache.ts'
import { maxDelayMs } from '../transfer/plan/boot-delay.ts'
import { runTransfer } from '../transfer/transfer.ts'
import type { TransferDeps } from '../transfer/transfer-job.ts'
import type { Exchange } from './exchange.ts'
import { followFlight } from './follow-flight.ts'
import { takeFetched } from './from-fetched.ts'
import { fromLocalStore, fromPeersReason, peerNames, sharesOf, transferFailure } from './reasons.ts'
import { type DownloadDeps, isCommitted } from './serve-partial-blob.ts'
import type { Needs } from './services.ts'
import { openLocal, peerPath } from './sources.ts'

type ManifestDeps = Needs<'control' | 'cache'> & DownloadDeps & TransferDeps
type ManifestRoute = Extract<RegistryRoute, { kind: 'manifest' }>

/**
 * `GET|HEAD /v2/<name>/manifests/<reference>` (OCI distribution specification, "Pulling manifests"). A manifest is
 * always verified before the response starts, even for HEAD.
 */
export async function serveManifest(
  exchange: Exchange,
  services: ManifestDeps,
  route: ManifestRoute,
): Promise<void> {
  const target: LookupTarget =
    'tag' in route
      ? { kind: 'tag', repository: route.name, tag: route.tag }
      : { kind: 'digest', repository: route.name, digest: route.digest }
  const answer = await exchange.lookup(services, target, 'manifest')
  if (answer === undefined) return
  const found = hasCandidates(answer) ? answer : foundIn('holders', answer)
  const { digest } = found
  if (isUnchanged(exchange.headers['if-none-match'], digest)) {
    exchange.notModified(digest)
    return
  }
  if (exchange.request.head && found.head !== undefined) {
    exchange.source = 'memory'
    exchange.reason = { code: 'cached', text: `${found.registry} has confirmed the tag` }
    exchange.contentHead(digest, found.head.mediaType, found.head.sizeBytes)
    exchange.out.finish()
    return
  }
  // Containerd needs only this response to run an image that it has stored, so a holder must confirm the repository.
  const known = found.guarded === true ? undefined : services.cache.descriptor(digest)
  if (exchange.request.head && known?.manifestType !== undefined) {
    exchange.source = 'memory'
    exchange.reason = { code: 'cached', text: 'from the manifest cache' }
    noteUnchecked(exchange, found)
    exchange.contentHead(digest, known.manifestType, known.sizeBytes)
    exchange.out.finish()
    return
  }
  const manifest = await findManifest(exchange, services, route.name, found, answer.source === 'download')
  if (manifest === undefined) return
  noteUnchecked(exchange, found)
  exchange.contentHead(digest, manifest.mediaType, manifest.bytes.length)
  exchange.out.finishWith(manifest.bytes)
}

function noteUnchecked(exchange: Exchange, { unchecked }: Found): void {
  if (unchecked !== undefined)
    exchange.reason = { code: 'tag-unchecked', text: `${exchange.reason.text}; ${unchecked}` }
}

/** Gets the manifest from the cache, the store or a peer. Returns undefined if a response has been sent instead. */
async function findManifest(
  exchange: Exchange,
  services: ManifestDeps,
  name: string,
  found: Found,
  isDownloading: boolean,
): Promise<Manifest | undefined> {
  const cached = found.guarded === true ? undefined : services.cache.manifest(found.digest)
  if (cached !== undefined) {
    exchange.source = 'memory'
    exchange.reason = { code: 'cached', text: 'verified earlier, from memory' }
    return cached
  }
  const here = isDownloading && (await isCommitted(exchange, services, found.digest))
  const local = await readLocal(exchange, services, here ? { ...found, source: 'store' } : found)
  if (local === 'answered') return undefined
  const bytes =
    local ?? takeFetched(exchange, found) ?? (await readFromPeers(exchange, services, name, found))
  if (bytes === undefined) return undefined
  const parsed = parseManifest(bytes)
  if (parsed === undefined) {
    notManifest(exchange, found)
    return undefined
  }
  services.cache.claimSizes(parsed)
  const manifest = { bytes, mediaType: parsed.mediaType }
  services.cache.putManifest(found.digest, manifest)
  return manifest
}

async function readLocal(
  exchange: Exchange,
  services: ManifestDeps,
  found: Found,
): Promise<Uint8Array | 'answered' | undefined> {
  const blob = await openLocal(exchange, services, found)
  if (blob === undefined) return undefined
  try {
    if (blob.sizeBytes > maxManifestSizeBytes) {
      notManifest(exchange, found)
      return 'answered'
    }
    const bytes = await blob.readAll()
    if (bytes !== undefined && `sha256:${hash('sha256', bytes)}` === found.digest) {
      exchange.source = 'local'
      exchange.reason = fromLocalStore
      return bytes
    }
    services.control.damaged(found.digest)
  } catch {
    // An unreadable manifest is treated as missing.
  } finally {
    blob.close()
  }
  services.control.missing(found.digest)
  return undefined
}

async function readFromPeers(
  exchange: Exchange,
  services: ManifestDeps,
  name: string,
  found: Found,
): Promise<Uint8Array | undefined> {
  const chunks: Uint8Array[] = []
  const { role, downloadsForNode } = exchange.rights
  const isDownload = !exchange.request.head && downloadsForNode
  const { signal } = exchange.out
  const result = await runTransfer(
    {
      digest: found.digest,
      path: peerPath('manifests', name, found),
      wanted: wholeBody,
      candidates: found.candidates,
      maxSizeBytes: maxManifestSizeBytes,
      urgent: true,
      signal: role === 'new-node' ? AbortSignal.any([signal, AbortSignal.timeout(maxDelayMs)]) : signal,
      ...(isDownload && { name: { registry: found.registry, repository: name }, canFallBack: true }),
      ...(found.source === 'parent' ? followFlight(exchange, services, name, found) : {}),
    },
    { begin: () => {}, write: async (bytes) => void chunks.push(Uint8Array.from(bytes)) },
    services,
  )
  if (exchange.isRequeued) return undefined
  if (result.outcome !== 'finished') {
    exchange.fail(transferFailure(found, result, 'MANIFEST_UNKNOWN'))
    return undefined
  }
  const bytes = Buffer.concat(chunks)
  if (needsRegistry(bytes)) {
    exchange.fail({
      status: 404,
      code: 'MANIFEST_UNKNOWN',
      reason: 'external-urls',
      message: `${found.digest} lists external URLs or embeds corrupt data, so it must come from ${found.registry} instead of a peer`,
      detail: { reason: 'external-urls', registry: found.registry },
    })
    return undefined
  }
  exchange.source = 'peer'
  exchange.reason = fromPeersReason(found, result.attempts)
  exchange.peers = peerNames(result.attempts)
  exchange.shares = sharesOf(result.attempts)
  return bytes
}

function notManifest(exchange: Exchange, found: Found): void {
  exchange.fail({
    status: 404,
    code: 'MANIFEST_UNKNOWN',
    reason: 'not-a-manifest',
    message: `${found.digest} of ${found.registry} is not a manifest; request it under blobs/`,
    detail: { reason: 'not-a-manifest', registry: found.registry },
  })
}
