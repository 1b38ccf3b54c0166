import { hasPrivateImages } from '../../base/core/access-policy.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import type { OpenImages } from './open-images.ts'
import { isProvisional, isServed } from './rules/verdict-basis.ts'
import { byDigest, type HeldImage } from './verdict.ts'

/** Why any pod may pull an image. */
export interface Basis {
  /** `provisional`: an earlier release or a peer has recorded the image as public, and no endpoint has responded since. */
  readonly kind: 'endpoint' | 'import' | 'setting' | 'provisional'
  /** The endpoint's URL, the imported name or the setting. Null if only another node knows it. */
  readonly name: string | null
}

export interface BasisSources {
  readonly images: Pick<OpenImages, 'accessOf' | 'peers'>
  readonly grants: Grants
  readonly evidence: Evidence
  readonly endpoints: Endpoints
  readonly settings: () => AccessSettings
}

/** Names the basis of the decision that `accessOf` makes. Undefined if the image is not open, or if `private` is unset. Never rejects. */
export async function basisOf(image: HeldImage, sources: BasisSources): Promise<Basis | undefined> {
  const { images, grants, endpoints } = sources
  await endpoints.refresh(image.registry)
  const settings = sources.settings()
  const { isOpen, reason } = images.accessOf(image)
  if (!isOpen || !hasPrivateImages(settings)) return undefined
  if (reason === 'public') return endpointOf(image, sources)
  const imported = { kind: 'import', name: grants.importedName(image) ?? null } as const
  if (reason === 'public-import') return imported
  if (reason === 'public-repository') return { kind: 'setting', name: 'public.repositories' }
  if (settings.mode === 'list') return { kind: 'setting', name: 'private' }
  // The imports of a registry that has never responded are open too.
  const isImport = reason === 'air-gapped' && grants.of(image).importProof !== undefined
  return isImport ? imported : { kind: 'setting', name: 'hosts.toml' }
}

async function endpointOf(image: HeldImage, { images, evidence, endpoints }: BasisSources): Promise<Basis> {
  const own = evidence.verdict(byDigest(image, image.digest))
  const found = isServed(own) && !isProvisional(own) ? [own?.source] : []
  if (found.length === 0)
    await images.peers.learn(image, 'holders', 'read', ({ verdict }) => {
      if (verdict?.isPublic && verdict.source !== undefined) found.push(verdict.source)
    })
  if (found.length === 0) return { kind: 'provisional', name: null }
  const [host] = found.flatMap((source) => endpoints.hostOf(image.registry, source) ?? [])
  // The URL may contain credentials.
  const url = host && new URL(host.url)
  return { kind: 'endpoint', name: url === undefined ? null : url.origin + url.pathname }
}
