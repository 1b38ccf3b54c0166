// The registry's latest response about each public image. It travels as a mark, and the highest value among the live nodes applies.

import { join } from 'node:path'
import { evictOldest } from '../../base/core/bounded.ts'
import { type CatalogMark, type CatalogService, isInCluster } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { isRegistryHost, isRepository, isTag } from '../../base/core/reference.ts'
import { StateFile } from '../../base/system/state-file.ts'
import { maxEntries } from './evidence-file.ts'
import type { LocalImage } from './imported-images.ts'
import { afterResponse, type ResponseState, type ResponseValue, stateOf } from './rules/latest-response.ts'
import { type HeldImage, manifestKey } from './verdict.ts'

/** For this long after its start, a node may not know the holders of an image yet. */
const startupMs = 300_000

const responseMark = ({ registry, repository, digest }: BlobName): CatalogMark => ({
  registry,
  repository: `starling/responses/${digest.slice(-3)}`,
  text: `response ${repository}@${digest}`,
})

interface KnownResponse {
  /** Its `reference` is the name that reports show. */
  readonly image: HeldImage
  readonly value: ResponseValue
  /** This node has received the response itself. */
  readonly isOwn: boolean
}

export interface WithdrawalsOptions {
  readonly catalog: Pick<CatalogService, 'markValues' | 'setMarks' | 'hasLocal' | 'findHolders'>
  /** One name for each manifest that this node has pulled. Undefined until the store is listed. */
  readonly held: () => readonly LocalImage[] | undefined
  readonly file: Pick<StateFile<readonly KnownResponse[]>, 'load' | 'save' | 'settled'>
  readonly clock: Clock
}

/**
 * A withdrawal leaves an image's grants in place, so that its end needs no holder's request. Any node may record one. Every holder
 * repeats and saves it, so it lasts as long as the grants do. A success is announced only by the node that has received it, and by
 * holders that see a peer with an outdated withdrawal.
 */
export class Withdrawals {
  readonly #options: WithdrawalsOptions
  readonly #startedMs: number
  /** By `manifestKey`. */
  readonly #entries = new Map<string, KnownResponse>()
  #announced = ''
  #isDirty = false

  constructor(options: WithdrawalsOptions) {
    this.#options = options
    this.#startedMs = options.clock.monotonicMs()
  }

  /** Call before the node announces any grant. */
  async load(): Promise<void> {
    for (const entry of (await this.#options.file.load()) ?? [])
      this.#entries.set(manifestKey(entry.image), entry)
    this.share()
  }

  settled(): Promise<void> {
    return this.#options.file.settled()
  }

  latest(image: BlobName): ResponseValue {
    const own = this.#entries.get(manifestKey(image))?.value ?? 0
    return this.#announcedFor(image).reduce((a, b) => Math.max(a, b), own)
  }

  stateOf(image: BlobName): ResponseState {
    return stateOf(this.latest(image))
  }

  /**
   * @param isDailyCheck also records an unchanged state, so that no other holder repeats the check
   * @returns whether the state has changed
   */
  record(image: HeldImage, response: ResponseState, isDailyCheck = false): boolean {
    const known = this.latest(image)
    const value = afterResponse(known, response, this.#options.clock.wallMs())
    const hasChanged = stateOf(value) !== stateOf(known)
    if (!hasChanged && !isDailyCheck) return false
    this.#set({ image, value, isOwn: true })
    if (hasChanged) this.share()
    return hasChanged
  }

  /** The withdrawn images that this node holds or has requested. */
  list(): { readonly image: HeldImage; readonly state: ResponseState }[] {
    return [...this.#entries.values()]
      .map(({ image }) => ({ image, state: this.stateOf(image) }))
      .filter(({ image, state }) => state !== 'served' && this.#isInCluster(image))
  }

  /** Adopts the cluster's newest responses, and announces and saves this node's. */
  share(): void {
    const { catalog, held, file, clock } = this.#options
    const images = held()
    const local = new Map(images?.map((image) => [manifestKey(image), image]))
    const knowsHolders = images !== undefined && clock.monotonicMs() - this.#startedMs > startupMs
    for (const [key, { image }] of this.#entries)
      if (knowsHolders && !local.has(key) && !this.#isInCluster(image))
        this.#isDirty = this.#entries.delete(key)
    for (const image of [...local.values(), ...Array.from(this.#entries.values(), (one) => one.image)]) {
      const value = this.latest(image)
      if (value !== (this.#entries.get(manifestKey(image))?.value ?? 0))
        this.#set({ image, value, isOwn: false })
    }
    const marks = [...this.#entries].flatMap(([key, entry]) => this.#marksOf(entry, local.get(key)))
    const text = JSON.stringify(marks)
    if (text !== this.#announced) catalog.setMarks(marks, 'responses')
    this.#announced = text
    if (this.#isDirty) void file.save(() => [...this.#entries.values()])
    this.#isDirty = false
  }

  #marksOf({ image, value, isOwn }: KnownResponse, local: LocalImage | undefined): CatalogMark[] {
    const marksFor = (digest: HeldImage['digest']) => ({ ...responseMark({ ...image, digest }), value })
    // An index's grant also covers the manifests of its platforms.
    if (stateOf(value) !== 'served') return [image.digest, ...(local?.platforms ?? [])].map(marksFor)
    const isContested = this.#announcedFor(image).some((other) => stateOf(other) !== 'served')
    return isOwn || isContested ? [marksFor(image.digest)] : []
  }

  #announcedFor(image: BlobName): ResponseValue[] {
    const { registry, repository, text } = responseMark(image)
    return this.#options.catalog
      .markValues(
        registry,
        repository,
      )(text)
      .map(({ value }) => value)
  }

  #isInCluster({ registry, digest }: BlobName): boolean {
    return isInCluster(this.#options.catalog, registry, digest)
  }

  #set({ image: { registry, repository, reference, digest }, ...entry }: KnownResponse): void {
    const key = manifestKey({ registry, repository, digest })
    const shown = isDigest(reference) ? (this.#entries.get(key)?.image.reference ?? reference) : reference
    this.#entries.delete(key)
    evictOldest(
      this.#entries.set(key, { ...entry, image: { registry, repository, reference: shown, digest } }),
      maxEntries,
    )
    this.#isDirty = true
  }
}

export function withdrawalsFile(dataDir: string, log: Logger): StateFile<readonly KnownResponse[]> {
  const rowOf = ({ image, value, isOwn }: KnownResponse) => [
    image.registry,
    image.repository,
    image.reference,
    image.digest,
    value,
    isOwn,
  ]
  const format = {
    what: 'responses about public images',
    maxSizeBytes: maxEntries * 1_024,
    encode: (entries: readonly KnownResponse[]) =>
      `${JSON.stringify({ version: 1, images: entries.map(rowOf) })}\n`,
    decode(bytes: Buffer): KnownResponse[] {
      const { version, images } = JSON.parse(bytes.toString('utf8'))
      if (version !== 1 || !Array.isArray(images))
        throw new Error('the file is malformed or has an unknown version')
      return images.slice(-maxEntries).flatMap(entryOf)
    },
  }
  return new StateFile(join(dataDir, 'registry-responses'), format, log)
}

function entryOf(row: unknown): KnownResponse[] {
  const fields: unknown[] = Array.isArray(row) ? row : []
  const [registry = '', repository = '', reference = '', digest = ''] = fields.map(String)
  const value = Number(fields[4])
  const isName =
    isRegistryHost(registry) && isRepository(repository) && (isTag(reference) || reference === digest)
  if (!isName || !isDigest(digest) || !Number.isSafeInteger(value)) return []
  return [{ image: { registry, repository, reference, digest }, value, isOwn: fields[5] === true }]
}
