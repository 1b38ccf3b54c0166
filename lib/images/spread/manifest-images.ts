import { isObject } from '../../base/core/is-object.ts'
import { someOf } from '../../base/core/some-of.ts'
import { imageProblem, joinTexts, maxShownLength, type ScannedImage, scanImages } from './image-scanner.ts'
import { deployedNames, type Kustomization, readKustomization } from './kustomizations.ts'
import type { ManifestDocument } from './manifest-files.ts'

export interface FoundImage extends Pick<ScannedImage, 'isLikely'> {
  /** As written in the manifest. */
  readonly image: string
  /** The file, line and object: `app.yaml:12 Deployment/shop`. */
  readonly source: string
}

export interface SkippedImage extends FoundImage {
  readonly reason: string
}

export interface ManifestImages {
  readonly images: readonly FoundImage[]
  /** Unusable values of `image` fields, and likely references in other fields. */
  readonly skipped: readonly SkippedImage[]
  /** The sources of the kustomizations that may change the images. Absent if there are none. */
  readonly kustomizations?: readonly string[]
}

export interface ScanOptions {
  /** Also selects the likely references. */
  readonly includeSkipped?: boolean | undefined
}

type ImageFinding = FoundImage & ScannedImage

/** Finds the images of containers, image volumes and the `image` fields of custom resources, in order and without duplicates. */
export function manifestImages(
  documents: readonly ManifestDocument[],
  { includeSkipped }: ScanOptions = {},
): ManifestImages {
  const read = documents.map((document) => ({
    document,
    source: describeSource(document),
    own: readKustomization(document),
  }))
  const all = read.flatMap(({ own }) => own ?? [])
  const kustomizations = read.flatMap(({ own, source }) => (own?.changesImages ? source : []))
  const findings = read.flatMap(({ document, source, own }) =>
    distinct(scanImages(own?.rest ?? document.value).map((found) => ({ source, ...found }))).flatMap(
      (found) => withReplacements(found, document.file, all),
    ),
  )
  const images: FoundImage[] = []
  const skipped: SkippedImage[] = []
  for (const { image, reason, ...facts } of distinct(findings)) {
    if (reason === undefined || (includeSkipped && facts.isLikely)) images.push({ image, ...facts })
    else skipped.push({ image: image.slice(0, maxShownLength), ...facts, reason })
  }
  return {
    images,
    skipped,
    ...(kustomizations.length > 0 && { kustomizations }),
  }
}

/** Keeps the first of the most certain findings of each image. */
function distinct(findings: readonly ImageFinding[]): ImageFinding[] {
  const certainty = ({ reason, isLikely }: ImageFinding) => (reason === undefined ? 2 : isLikely ? 1 : 0)
  const best = new Map<string, ImageFinding>()
  for (const found of findings) {
    const earlier = best.get(found.image)
    if (earlier === undefined || certainty(found) > certainty(earlier)) best.set(found.image, found)
  }
  return findings.filter((found) => best.get(found.image) === found)
}

/** Adds the names that kustomizations give an image, and skips it if none keeps it. Kustomize changes only `image` fields. */
function withReplacements(found: ImageFinding, file: string, all: readonly Kustomization[]): ImageFinding[] {
  if (found.isLikely || all.length === 0) return [found]
  const names = deployedNames(found.image, file, all)
  const isKept = names.delete(found.image)
  const replacements = [...names].map((image) => {
    const reason = imageProblem(image)
    return { image, source: found.source, ...(reason && { reason }) }
  })
  const reason = `a kustomization replaces it with ${someOf([...names], 3)}`
  return [...replacements, isKept ? found : { ...found, reason }]
}

function describeSource({ file, line, value: { kind, metadata } }: ManifestDocument): string {
  return `${file}:${line} ${joinTexts([kind, isObject(metadata) ? metadata.name : undefined], '/')}`.trimEnd()
}
