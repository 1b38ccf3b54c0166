import { join } from 'node:path'
import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import { isDigest } from '../../base/core/digest.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Logger } from '../../base/core/ports.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { Evidence } from './evidence.ts'
import { localImages } from './imported-images.ts'
import type { RepositoryName } from './rules/image-access.ts'
import { isServedByEndpoint } from './rules/verdict-basis.ts'
import { statementsRepository } from './statements.ts'
import { byDigest, manifestKey } from './verdict.ts'

const maxRepositories = 1_024
/** For each repository. One observed pull replaces them all. */
const maxPresumed = 4
const maxUndecided = 8_192

/** An image that this node has from its registry. */
interface ImageFromRegistry extends BlobName {
  /** It was in the store before Starling first ran. It may then be a copy of an import, which another mirror has served. */
  readonly isPresumed: boolean
}

/** The registry has refused the image to an anonymous request, at this time. */
type RefusedImage = ImageFromRegistry & { readonly atMs: number }

/** An image without `atMs` awaits its verdict. */
type SavedImage = ImageFromRegistry | RefusedImage
const isRefused = (image: SavedImage) => 'atMs' in image

export interface PrivateRepositoriesOptions {
  readonly catalog: Pick<CatalogService, 'setMarks' | 'markedPeers'>
  readonly evidence: Pick<Evidence, 'verdict'>
  /** Whether a name on this node has contained the manifest so far. */
  readonly holds: (image: BlobName) => boolean
  /** Whether this node or a live peer has the image as an import or a local build. */
  readonly isImport: (image: BlobName) => boolean
  readonly file: Pick<StateFile<readonly SavedImage[]>, 'load' | 'save'>
}

const keyOf = ({ registry, repository }: RepositoryName) => `${registry}/${repository}`
const privateMark = ({ registry, repository }: RepositoryName): CatalogMark => ({
  registry,
  repository: statementsRepository,
  text: `private ${repository}`,
})

/**
 * The repositories that the cluster knows to be private: a node has pulled an image from there, and the registry refuses that image to
 * anonymous requests. A refusal alone is no evidence, because registries such as Docker Hub also refuse a repository that they lack.
 * The knowledge outlasts the image, and ends when the registry serves this node a later image of the repository anonymously.
 */
export class PrivateRepositories {
  readonly #options: PrivateRepositoriesOptions
  /** By repository. */
  readonly #refused = createLru<string, readonly RefusedImage[]>(maxRepositories)
  /** The images that await a verdict, by `manifestKey`. */
  readonly #undecided = createLru<string, ImageFromRegistry>(maxUndecided)
  #isFirstRun = false
  #isListed = false
  #hasChanged = false

  constructor(options: PrivateRepositoriesOptions) {
    this.#options = options
  }

  async load(): Promise<void> {
    const saved = await this.#options.file.load()
    this.#isFirstRun = saved === undefined
    for (const [key, images] of Map.groupBy(saved?.filter(isRefused) ?? [], keyOf))
      this.#refused.set(key, images)
    for (const image of saved ?? []) if (!isRefused(image)) this.#undecided.set(manifestKey(image), image)
    this.#announce()
  }

  has(name: RepositoryName): boolean {
    return this.#refused.has(keyOf(name)) || this.#options.catalog.markedPeers(privateMark(name)).length > 0
  }

  /** Call it before `holds` reflects the change. */
  storeChanged(change: StoreChange): void {
    const { holds, isImport } = this.#options
    const isPresumed = !this.#isListed
    this.#isListed ||= change.type === 'snapshot'
    // After a restart, a pull looks like the copy of a local build that has been replaced since.
    if (isPresumed && !this.#isFirstRun) return
    for (const image of localImages(change)) {
      const { registry, repository, digest, provenance, stored } = image
      if (provenance !== 'pulled' || stored.kept || stored.isImportEnded || holds(image) || isImport(image))
        continue
      this.#undecided.set(manifestKey(image), { registry, repository, digest, isPresumed })
      this.#hasChanged = true
    }
    this.#hasChanged ||= isPresumed
  }

  /** Applies the verdicts that have arrived, and saves and announces any change. Never rejects. */
  async review(): Promise<void> {
    const { file, isImport } = this.#options
    for (const [key, image] of [...this.#undecided].reverse())
      if (isImport(image)) this.#hasChanged = this.#undecided.delete(key)
      else if (this.#decide(image)) this.#undecided.delete(key)
    // The node with the import may start later than this one.
    for (const key of [...this.#refused.keys()])
      this.#keep(key, (image) => !image.isPresumed || !isImport(image))
    if (!this.#hasChanged) return
    this.#hasChanged = false
    this.#announce()
    await file.save(() => [...this.#all(), ...[...this.#undecided.values()].reverse()])
  }

  /** Returns false while the image has no verdict of an endpoint. A 404 is none, because a public repository sends it too. */
  #decide(image: ImageFromRegistry): boolean {
    const verdict = this.#options.evidence.verdict(byDigest(image, image.digest))
    if (verdict?.source === undefined) return false
    const [key, refused] = [keyOf(image), { ...image, atMs: verdict.atMs }]
    const known = this.#refused.peek(key) ?? []
    if (isServedByEndpoint(verdict)) this.#keep(key, ({ atMs }) => atMs >= verdict.atMs)
    else if (!verdict.isPublic && known.every(({ isPresumed }) => isPresumed))
      this.#set(key, image.isPresumed ? [...known, refused].slice(0, maxPresumed) : [refused])
    return true
  }

  #keep(key: string, isKept: (image: RefusedImage) => boolean): void {
    const known = this.#refused.peek(key) ?? []
    if (!known.every(isKept)) this.#set(key, known.filter(isKept))
  }

  #set(key: string, images: readonly RefusedImage[]): void {
    this.#refused.set(key, images.length === 0 ? undefined : images)
    this.#hasChanged = true
  }

  #all(): RefusedImage[] {
    return [...this.#refused.values()].flat()
  }

  #announce(): void {
    this.#options.catalog.setMarks(this.#all().map(privateMark), 'private repositories')
  }
}

export function privateRepositoriesFile(dataDir: string, log: Logger): StateFile<readonly SavedImage[]> {
  const format = {
    what: 'private repositories',
    maxSizeBytes: (maxRepositories * maxPresumed + maxUndecided) * 1_024,
    encode: (images: readonly SavedImage[]) => `${JSON.stringify({ version: 1, images })}\n`,
    decode(bytes: Buffer): SavedImage[] {
      const { version, images } = JSON.parse(bytes.toString('utf8')) as Record<string, unknown>
      if (version !== 1 || !Array.isArray(images) || !images.every(isSavedImage))
        throw new Error('the file is malformed or has an unknown version')
      return images
    },
  }
  return new StateFile(join(dataDir, 'private-repositories'), format, log)
}

function isSavedImage(value: unknown): value is SavedImage {
  if (!isObject(value)) return false
  const { registry, repository, digest, isPresumed, atMs } = value
  return (
    [registry, repository].every((text) => typeof text === 'string') &&
    typeof digest === 'string' &&
    isDigest(digest) &&
    typeof isPresumed === 'boolean' &&
    (atMs === undefined || typeof atMs === 'number')
  )
}
