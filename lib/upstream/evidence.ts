import { join } from 'node:path'
import { evictOldest } from '../core/bounded.ts'
import type { Digest } from '../core/digest.ts'
import type { Logger } from '../core/ports.ts'
import { isRegistryHost } from '../core/reference.ts'
import { StateFile } from '../system/state-file.ts'

/** Applies to each kind of evidence. The oldest entry is dropped, which can only make an image private. */
const maxEntries = 8_192
const maxRegistries = 1_024

/** A registry's latest response to an anonymous request for a repository. */
export interface AccessVerdict {
  readonly isPublic: boolean
  /** Wall clock time of the response. */
  readonly atMs: number
  /** False for a verdict of a version before 0.3.0, which took any HTTP 200 for a manifest and lost tokens at redirects. */
  readonly isVerified: boolean
}

type Document = Readonly<Record<string, unknown>>

/** The persistent facts on which `private: auto` bases its decisions. */
export class Evidence {
  readonly #reached = new Set<string>()
  readonly #verdicts = new Map<string, AccessVerdict>()
  readonly #imported = new Set<string>()
  readonly #registriesFile: StateFile<Document>
  readonly #imagesFile: StateFile<Document>
  #isDirty = false

  constructor(dataDir: string, log: Logger) {
    this.#registriesFile = jsonFile(join(dataDir, 'registries'), 'reachable registries', log)
    this.#imagesFile = jsonFile(join(dataDir, 'public-images'), 'public images', log)
  }

  async load(): Promise<void> {
    for (const name of listOf((await this.#registriesFile.load())?.registries))
      if (typeof name === 'string' && isRegistryHost(name)) this.#reached.add(name)
    const saved = await this.#imagesFile.load()
    for (const key of listOf(saved?.imported)) if (typeof key === 'string') this.#imported.add(key)
    for (const [name, isPublic, atMs, isVerified] of listOf(saved?.verdicts).map(listOf))
      if (typeof name === 'string' && typeof atMs === 'number')
        this.#verdicts.set(name, { isPublic: isPublic === true, atMs, isVerified: isVerified === true })
  }

  /** Has the registry ever responded? Once the list is full, any registry may have. */
  wasReached(registry: string): boolean {
    return this.#reached.has(registry) || this.#reached.size >= maxRegistries
  }

  addReached(registry: string): void {
    if (this.wasReached(registry)) return
    this.#reached.add(registry)
    void this.#registriesFile.save(() => ({ registries: [...this.#reached] }))
  }

  verdict(registry: string, repository: string): AccessVerdict | undefined {
    return this.#verdicts.get(`${registry}/${repository}`)
  }

  setVerdict(registry: string, repository: string, verdict: AccessVerdict): void {
    this.#verdicts.delete(`${registry}/${repository}`)
    this.#changed(this.#verdicts.set(`${registry}/${repository}`, verdict))
  }

  deleteVerdict(registry: string, repository: string): void {
    if (this.#verdicts.delete(`${registry}/${repository}`)) this.#changed(this.#verdicts)
  }

  /** The repositories that only a version before 0.3.0 found to be public. */
  *unverifiedPublic(): Iterable<{ registry: string; repository: string }> {
    for (const [name, { isPublic, isVerified }] of this.#verdicts) {
      const slash = name.indexOf('/')
      if (isPublic && !isVerified) yield { registry: name.slice(0, slash), repository: name.slice(slash + 1) }
    }
  }

  isImported(registry: string, digest: Digest): boolean {
    return this.#imported.has(`${registry}@${digest}`)
  }

  /** An import is recorded because a later pull of the same image overwrites the labels that prove it. */
  addImported(registry: string, digest: Digest): void {
    if (!this.isImported(registry, digest)) this.#changed(this.#imported.add(`${registry}@${digest}`))
  }

  /** Writes any changed verdicts and imports. Calls during a write share the next write. Never rejects. */
  async save(): Promise<void> {
    await this.#imagesFile.settled()
    if (this.#isDirty) {
      this.#isDirty = false
      void this.#imagesFile.save(() => ({
        verdicts: Array.from(this.#verdicts, ([name, { isPublic, atMs, isVerified }]) => [
          name,
          isPublic,
          atMs,
          isVerified,
        ]),
        imported: [...this.#imported],
      }))
    }
    await this.settled()
  }

  /** Resolves when no write is in progress. */
  async settled(): Promise<void> {
    await this.#registriesFile.settled()
    await this.#imagesFile.settled()
  }

  #changed(entries: Set<string> | Map<string, AccessVerdict>): void {
    this.#isDirty = true
    evictOldest(entries, maxEntries)
  }
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value.slice(-maxEntries) : []
}

function jsonFile(path: string, what: string, log: Logger): StateFile<Document> {
  const encode = (document: Document) => `${JSON.stringify({ version: 1, ...document })}\n`
  const decode = (bytes: Buffer) => {
    const document = JSON.parse(bytes.toString('utf8')) as Document
    if (document.version !== 1) throw new Error('the format version is unknown')
    return document
  }
  return new StateFile(path, { what, maxSizeBytes: maxEntries * 1_024, encode, decode }, log)
}
