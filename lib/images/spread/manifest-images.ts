import { isObject } from '../../base/core/is-object.ts'
import { tryParseReference } from '../../base/core/reference.ts'
import { oddCharacter } from '../../base/system/lookalikes.ts'
import type { ManifestDocument } from './manifest-files.ts'

/** These kinds contain no images, and a Secret's values must never be printed. */
const ignoredKinds: ReadonlySet<unknown> = new Set(['Secret', 'CustomResourceDefinition'])
/** These fields describe past state or hold secrets. */
const ignoredField =
  /^(?:status|managedFields|stringData|kubectl\.kubernetes\.io\/last-applied-configuration)$/
/** Users choose the keys below these fields, so `image` has no special meaning there. */
const freeFormField = /^(?:data|binaryData|volumeAttributes)$|(?:labels|annotations|selector)$/i
/** Containers of pods, Argo workflows and Tekton tasks. */
const containerField = /containers?$|^(?:steps|stepTemplate|sidecars|script)$/i
/** Istio replaces `auto` when it injects its proxy. */
const placeholder = /^(?:auto|placeholder)$|\{\{|\$[({A-Z]/
const registryPrefix = /^(?:localhost|[^/.:]+[.:][^/]+)\//
const maxShownLength = 300

export interface FoundImage {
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
}

/** An image to pull, or with a reason, a value to report as skipped. */
type Report = (image: string, reason?: string) => void
type Fields = Readonly<Record<string, unknown>>

/** Finds the images of containers, image volumes and the `image` fields of custom resources, in order and without duplicates. */
export function manifestImages(documents: readonly ManifestDocument[]): ManifestImages {
  const images = new Map<string, FoundImage>()
  const skipped = new Map<string, SkippedImage>()
  for (const document of documents) {
    const source = describeSource(document)
    const scanner = new ImageScanner((image, reason) => {
      if (images.has(image)) return
      if (reason === undefined) {
        images.set(image, { image, source })
        skipped.delete(image)
      } else if (!skipped.has(image))
        skipped.set(image, { image: image.slice(0, maxShownLength), source, reason })
    })
    scanner.scan(document.value, '', false)
  }
  return { images: [...images.values()], skipped: [...skipped.values()] }
}

/** Explains why a container's `image` value cannot be pulled. Returns undefined if it can. */
export function imageProblem(image: string): string | undefined {
  if (placeholder.test(image)) return 'a placeholder'
  if (tryParseReference(image) !== undefined) return undefined
  const odd = oddCharacter(image, true)
  return `not a valid image reference${odd === undefined ? '' : `: ${odd.message}`}`
}

class ImageScanner {
  readonly #report: Report
  /** Aliases can repeat a long text a million times, so each text is searched only once. */
  readonly #searched = new Set<string>()

  constructor(report: Report) {
    this.#report = report
  }

  /** @param field the key of the value, or of the list that contains it */
  scan(value: unknown, field: string, isFreeForm: boolean): void {
    if (typeof value === 'string') this.#searchText(value, field)
    else if (Array.isArray(value)) for (const item of value) this.scan(item, field, isFreeForm)
    else if (isObject(value) && !ignoredKinds.has(value.kind)) this.#scanFields(value, field, isFreeForm)
  }

  #scanFields(fields: Fields, parent: string, isFreeForm: boolean): void {
    for (const [key, value] of Object.entries(fields)) {
      if (ignoredField.test(key)) continue
      if (key === 'image' && !isFreeForm) this.#readImageField(fields, parent)
      // Environment variables and parameters are pairs of a name and a value.
      const field = key === 'value' && typeof fields.name === 'string' ? fields.name : key
      this.scan(value, field.slice(0, maxShownLength), isFreeForm || freeFormField.test(key))
    }
  }

  #readImageField(owner: Fields, parent: string): void {
    const splitReason = 'the name and the tag are in separate fields'
    const { reference, registry, repository, tag }: Fields = isObject(owner.image)
      ? owner.image
      : { reference: owner.image }
    if (typeof repository === 'string') {
      this.#report(joinTexts([joinTexts([registry, repository], '/'), tag], ':'), splitReason)
    }
    const image = typeof reference === 'string' ? reference.slice(0, 2048).trim() : ''
    if (image === '') return
    const problem = imageProblem(image)
    const isCertain = containerField.test(parent) || parent === 'volumes' || hasVersion(image)
    if (problem !== undefined || isCertain) this.#report(image, problem)
    else if ('tag' in owner || 'version' in owner) this.#report(image, splitReason)
    else if (registryPrefix.test(image)) this.#report(image)
    else this.#report(image, 'not in a container, and has neither a registry nor a tag')
  }

  /** Reports likely references. `user:password` is a valid reference too, so a registry or a telling name is required. */
  #searchText(text: string, field: string): void {
    if (this.#searched.has(text)) return
    this.#searched.add(text)
    let previous = field
    for (const [word] of text.matchAll(/[^\s"'=,]+/g)) {
      const isLikely = registryPrefix.test(word) || /image(?:_?name|s)?:?$|^RELATED_IMAGE_/i.test(previous)
      if (isLikely && hasVersion(word))
        this.#report(word, `found in ${field}, not in an image field of a workload`)
      previous = word
    }
  }
}

/** Checks for a valid reference with a tag or a digest. */
function hasVersion(text: string): boolean {
  const reference = text.includes(':') ? tryParseReference(text) : undefined
  return (reference?.tag ?? reference?.digest) !== undefined
}

function describeSource({ file, line, value: { kind, metadata } }: ManifestDocument): string {
  return `${file}:${line} ${joinTexts([kind, isObject(metadata) ? metadata.name : undefined], '/')}`.trimEnd()
}

function joinTexts(parts: readonly unknown[], separator: string): string {
  return parts
    .flatMap((part) => (typeof part === 'string' && part !== '' ? part.slice(0, maxShownLength) : []))
    .join(separator)
}
