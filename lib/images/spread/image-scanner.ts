// Finds image references in an object of any kind, by the names of its fields and the form of its values.

import { isObject } from '../../base/core/is-object.ts'
import { tryParseReference } from '../../base/core/reference.ts'
import { oddCharacter } from '../../base/system/lookalikes.ts'

/** These kinds contain no images, and a Secret's values must never be printed. */
const ignoredKinds: ReadonlySet<unknown> = new Set(['Secret', 'CustomResourceDefinition'])
/** These fields describe past state or hold secrets. */
const ignoredField =
  /^(?:status|managedFields|stringData|kubectl\.kubernetes\.io\/last-applied-configuration)$/
/** A text in these fields, such as `kubernetes.io/os:linux`, only resembles a reference. */
const placementField = /(?:selector|toleration|taint)s?$/i
/** Users choose the keys below these fields, so `image` has no special meaning there. */
const freeFormField = /^(?:data|binaryData|volumeAttributes)$|(?:labels|annotations|selector)$/i
/** Containers of pods, Argo workflows and Tekton tasks. */
const containerField = /containers?$|^(?:steps|stepTemplate|sidecars|script)$/i
/** Istio replaces `auto` when it injects its proxy. */
const placeholder = /^(?:auto|placeholder)$|\{\{|\$[({A-Z]/
const registryPrefix = /^(?:localhost|[^/.:]+[.:][^/]+)\//
const imageWord = /image(?:_?name|s)?:?$|^RELATED_IMAGE_/i
export const maxShownLength = 300

export interface ScannedImage {
  readonly image: string
  /** Why it is not certain that a pod pulls this image. */
  readonly reason?: string
  /** Despite that reason, it is a complete reference. */
  readonly isLikely?: true
}

type ObjectFields = Readonly<Record<string, unknown>>

/** Returns the findings in order. An image can occur several times. */
export function scanImages(value: unknown): readonly ScannedImage[] {
  const scanner = new ImageScanner()
  scanner.scan(value, '', false)
  return scanner.found
}

/** Explains why a container's `image` value cannot be pulled. Returns undefined if it can. */
export function imageProblem(image: string): string | undefined {
  if (placeholder.test(image)) return 'a placeholder'
  if (tryParseReference(image) !== undefined) return undefined
  const odd = oddCharacter(image)
  return `not a valid image reference${odd === undefined ? '' : `: ${odd.message}`}`
}

class ImageScanner {
  readonly found: ScannedImage[] = []
  /** Aliases can repeat a long text a million times, so each text is searched only once for each kind of field. */
  readonly #searched = { named: new Set<string>(), other: new Set<string>() }

  /** @param field the key of the value, or of the list that contains it */
  scan(value: unknown, field: string, isFreeForm: boolean): void {
    if (typeof value === 'string') this.#searchText(value, field)
    else if (Array.isArray(value))
      for (const [index, item] of value.entries())
        this.scan(item, flagOf(value[index - 1]) ?? field, isFreeForm)
    else if (isObject(value) && !ignoredKinds.has(value.kind)) this.#scanFields(value, field, isFreeForm)
  }

  #scanFields(fields: ObjectFields, parent: string, isFreeForm: boolean): void {
    if (!isFreeForm && (parent === 'image' || 'tag' in fields)) this.#readParts(fields, parent)
    for (const [key, value] of Object.entries(fields)) {
      if (ignoredField.test(key)) continue
      if (key === 'image' && !isFreeForm) this.#readImageField(fields, parent)
      this.scan(
        value,
        fieldOf(key, fields, parent).slice(0, maxShownLength),
        isFreeForm || freeFormField.test(key),
      )
    }
  }

  #readImageField(owner: ObjectFields, parent: string): void {
    const reference = isObject(owner.image) ? owner.image.reference : owner.image
    const image = typeof reference === 'string' ? reference.slice(0, 2048).trim() : ''
    if (image === '') return
    const reason = imageProblem(image)
    const isCertain = containerField.test(parent) || parent === 'volumes' || hasVersion(image)
    if (reason !== undefined || isCertain) this.found.push({ image, ...(reason && { reason }) })
    else if ('tag' in owner || 'version' in owner)
      this.#join([owner.registry, owner.repository, image], owner.tag ?? owner.version, owner.digest)
    else if (registryPrefix.test(image)) this.found.push({ image })
    else this.found.push({ image, reason: 'not in a container, and has neither a registry nor a tag' })
  }

  /** Reads the usual form in the values of a chart. */
  #readParts({ registry, repository, name, image, tag, digest }: ObjectFields, parent: string): void {
    const path = repository ?? (parent === 'image' && tag !== undefined ? name : undefined)
    // A Git repository has tags too, and its URL may contain credentials.
    if (typeof path === 'string' && image === undefined && (parent === 'image' || !imageProblem(path)))
      this.#join([registry, path], tag, digest)
  }

  #join(path: readonly unknown[], tag: unknown, digest: unknown): void {
    const name = joinTexts(path, '/')
    if (name === '') return
    const image = joinTexts([joinTexts([name, tag], ':'), digest], '@')
    if (hasVersion(image))
      this.found.push({ image, reason: 'the name and the tag are in separate fields', isLikely: true })
    else this.found.push({ image, reason: imageProblem(image) ?? 'its tag is not in the file' })
  }

  /** Reports likely references. `user:password` is a valid reference too, so a registry or a telling name is required. */
  #searchText(text: string, field: string): void {
    const searched = this.#searched[imageWord.test(field) ? 'named' : 'other']
    if (searched.has(text) || placementField.test(field)) return
    searched.add(text)
    let previous = field
    for (const [image] of text.matchAll(/[^\s"'=,]+/g)) {
      const isListed = field === 'images' && image === text && imageProblem(image) === undefined
      if (isListed || ((registryPrefix.test(image) || imageWord.test(previous)) && hasVersion(image)))
        this.found.push({
          image,
          reason: `found in ${field}, not in an image field of a workload`,
          isLikely: true,
        })
      previous = image
    }
  }
}

/** An argument such as `--engine-image` describes the next one. */
const flagOf = (argument: unknown) =>
  typeof argument === 'string' && /^-[\w.-]{1,100}$/.test(argument) ? argument : undefined

/** The name that describes a value: that of its environment variable or parameter, that of its list of images, or else its key. */
function fieldOf(key: string, owner: ObjectFields, parent: string): string {
  if (key === 'value' && typeof owner.name === 'string') return owner.name
  const isEntry = key === 'name' && parent === 'images'
  return isEntry && !Object.keys(owner).some((other) => /image|repository|tag|version/i.test(other))
    ? parent
    : key
}

/** Checks for a valid reference with a tag or a digest. */
function hasVersion(text: string): boolean {
  const reference = text.includes(':') ? tryParseReference(text) : undefined
  return (reference?.tag ?? reference?.digest) !== undefined
}

/** Skips the parts that are neither a text nor a number, such as an unquoted tag. */
export function joinTexts(parts: readonly unknown[], separator: string): string {
  return parts
    .map((part) => (typeof part === 'number' ? `${part}` : part))
    .flatMap((part) => (typeof part === 'string' && part !== '' ? part.slice(0, maxShownLength) : []))
    .join(separator)
}
