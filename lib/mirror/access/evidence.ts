import { join } from 'node:path'
import { evictOldest } from '../../base/core/bounded.ts'
import { Changes } from '../../base/core/changes.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { Logger } from '../../base/core/ports.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import type { StateFile } from '../../base/system/state-file.ts'
import {
  type EvidenceDocument,
  type ImportEvidence,
  jsonFile,
  listOf,
  maxEntries,
  readVerdicts,
  rowsOf,
} from './evidence-file.ts'
import { nameEvidence, type UnnamedEvidence, unnamedEvidenceIn } from './evidence-migration.ts'
import type { LocalImage } from './imported-images.ts'
import { type ImportProof, importProofs } from './rules/image-access.ts'
import { type AccessVerdict, byDigest, type HeldImage, keyOf, type ManifestName } from './verdict.ts'

const maxRegistries = 1_024

/** The persistent facts behind grants. */
export class Evidence {
  /** The `keyOf` of each name that has got another verdict. */
  readonly changes = new Changes()
  readonly #reached = new Set<string>()
  /** The registries that have withheld an image from an anonymous request. */
  readonly #withholding = new Set<string>()
  /** By `keyOf`. Tags are separate, so that requests for arbitrary tags cannot evict the verdicts of manifests. */
  readonly #manifests = new Map<string, AccessVerdict>()
  readonly #tags = new Map<string, AccessVerdict>()
  /** Public verdicts of removed endpoints that another verdict has replaced, in case the endpoint is configured again. */
  readonly #displaced = new Map<string, AccessVerdict>()
  /** By `importKey`. */
  readonly #imports = new Map<string, ImportEvidence>()
  readonly #registriesFile: StateFile<EvidenceDocument>
  readonly #imagesFile: StateFile<EvidenceDocument>
  /** Waits for the first listing of the store. */
  #unnamed: UnnamedEvidence | undefined
  #isDirty = false

  constructor(dataDir: string, log: Logger) {
    this.#registriesFile = jsonFile(join(dataDir, 'registries'), 'reachable registries', log)
    this.#imagesFile = jsonFile(join(dataDir, 'public-images'), 'public images', log)
  }

  async load(): Promise<void> {
    const contacts = await this.#registriesFile.load()
    for (const name of listOf(contacts?.registries))
      if (typeof name === 'string' && isRegistryHost(name)) this.#reached.add(name)
    for (const name of listOf(contacts?.withholding))
      if (typeof name === 'string' && isRegistryHost(name)) this.#withholding.add(name)
    const saved = await this.#imagesFile.load()
    for (const [key, proof, basis] of listOf(saved?.importedNames).map(listOf))
      if (typeof key === 'string')
        this.#imports.set(key, {
          proof: importProofs.find((one) => one === proof) ?? 'presumed',
          basis: typeof basis === 'string' ? basis : undefined,
        })
    for (const row of readVerdicts(saved?.manifests)) this.#manifests.set(...row)
    for (const row of readVerdicts(saved?.displaced)) this.#displaced.set(...row)
    for (const row of readVerdicts(saved?.tags)) this.#tags.set(...row)
    // Version 0.7.0 and earlier kept only the verdicts.
    for (const [key, verdict] of [...this.#manifests, ...this.#tags])
      if (isWithholding(verdict, key.split(' ')[1] ?? '')) this.addWithholding(registryOf(key))
    this.#unnamed = saved && unnamedEvidenceIn(saved)
  }

  /** Call with each listing of the store. Only the first has an effect. */
  migrate(images: readonly LocalImage[]): void {
    if (this.#unnamed === undefined) return
    nameEvidence(this.#unnamed, images, this)
    this.#unnamed = undefined
    this.#isDirty = true
  }

  /** Has the registry ever responded? Once the list is full, any registry may have. */
  wasReached(registry: string): boolean {
    return this.#reached.has(registry) || this.#reached.size >= maxRegistries
  }

  addReached(registry: string): void {
    if (this.wasReached(registry)) return
    this.#reached.add(registry)
    this.#saveRegistries()
  }

  get withholding(): ReadonlySet<string> {
    return this.#withholding
  }

  /** Returns whether this is news. */
  addWithholding(registry: string): boolean {
    if (this.#withholding.has(registry) || this.#withholding.size >= maxRegistries) return false
    this.#withholding.add(registry)
    this.#saveRegistries()
    return true
  }

  #saveRegistries(): void {
    void this.#registriesFile.save(() => ({
      registries: [...this.#reached],
      withholding: [...this.#withholding],
    }))
  }

  verdict(name: ManifestName): AccessVerdict | undefined {
    const verdict = this.#verdictsFor(name).get(keyOf(name))
    return verdict?.standing === 'ended' ? undefined : verdict
  }

  /** The manifest's verdict, unless the registry withholds the tag under which it is requested. */
  verdictOfImage(image: HeldImage): AccessVerdict | undefined {
    const named = this.verdict(image)
    return named?.isPublic === false ? named : this.verdict(byDigest(image, image.digest))
  }

  setVerdict(name: ManifestName, verdict: AccessVerdict): void {
    const verdicts = this.#verdictsFor(name)
    const known = this.#manifests.get(keyOf(name))
    if (known?.standing === 'ended' && known.source !== undefined && !this.#displaced.has(keyOf(name)))
      this.#changed(this.#displaced.set(keyOf(name), known))
    this.changes.add([keyOf(name)])
    verdicts.delete(keyOf(name))
    this.#changed(verdicts.set(keyOf(name), verdict))
  }

  /** Marks a refusal as due for another request. */
  doubt(name: ManifestName): void {
    const known = this.verdict(name)
    if (known?.isPublic === false)
      this.setVerdict(name, { isPublic: false, isVerified: false, atMs: known.atMs })
  }

  registriesWithPublicVerdicts(): Set<string> {
    const registries = new Set<string>()
    for (const verdicts of [this.#manifests, this.#tags, this.#displaced])
      for (const [key, { isPublic }] of verdicts) if (isPublic) registries.add(registryOf(key))
    return registries
  }

  /** Replaces each public verdict of a registry, including those that have ended. Returns whether any has changed. */
  revisePublic(registry: string, revise: (verdict: AccessVerdict) => AccessVerdict): boolean {
    let hasChanged = false
    for (const verdicts of [this.#manifests, this.#tags, this.#displaced])
      for (const [key, verdict] of verdicts) {
        const next = verdict.isPublic && registryOf(key) === registry ? revise(verdict) : verdict
        if (next === verdict) continue
        verdicts.set(key, next)
        this.changes.add([key])
        hasChanged = true
      }
    this.#isDirty ||= hasChanged
    return hasChanged
  }

  /** Restores the displaced verdicts whose endpoint has returned, and drops those that are not kept. */
  restoreDisplaced(isKept: (key: string) => boolean): void {
    for (const [key, verdict] of this.#displaced) {
      if (isKept(key) && verdict.standing === 'ended') continue
      if (isKept(key)) this.#manifests.set(key, verdict)
      this.changes.add([key])
      this.#isDirty = this.#displaced.delete(key)
    }
  }

  /** Drops the public verdicts of all other manifests. */
  keepPublic(isKept: (key: string) => boolean): void {
    for (const [key, { isPublic }] of this.#manifests)
      if (isPublic && !isKept(key)) this.#isDirty = this.#manifests.delete(key)
  }

  importOf(image: HeldImage): ImportEvidence | undefined {
    return this.#imports.size === 0 ? undefined : this.#imports.get(importKey(image))
  }

  importedDigests(): Set<string> {
    return new Set(this.#imports.keys().map((key) => key.slice(key.lastIndexOf(' ') + 1)))
  }

  /** Records a name as an import or a copy of one, unless a stronger proof exists. */
  addImported(image: HeldImage, proof: ImportProof = 'confirmed'): void {
    if (proof === 'confirmed' || this.importOf(image)?.proof !== 'confirmed')
      this.setImport(image, { proof, basis: 'import' })
  }

  setImport(image: HeldImage, record: ImportEvidence): void {
    const known = this.importOf(image)
    if (known?.proof !== record.proof || known.basis !== record.basis)
      this.#changed(this.#imports.set(importKey(image), record))
  }

  /** Drops the imports of all other names. */
  keepImports(images: readonly HeldImage[]): void {
    if (this.#imports.size === 0) return
    const kept = new Set(images.map(importKey))
    for (const key of this.#imports.keys()) if (!kept.has(key)) this.#isDirty = this.#imports.delete(key)
  }

  /** Writes any changed verdicts and imports. Calls during a write share the next write. Never rejects. */
  async save(): Promise<void> {
    await this.#imagesFile.settled()
    // A write before the migration would lose its input.
    if (this.#isDirty && this.#unnamed === undefined) {
      this.#isDirty = false
      void this.#imagesFile.save(() => ({
        manifests: rowsOf(this.#manifests),
        tags: rowsOf(this.#tags),
        displaced: this.#displaced.size === 0 ? undefined : rowsOf(this.#displaced),
        importedNames: Array.from(this.#imports, ([key, { proof, basis }]) => [key, proof, basis]),
      }))
    }
    await this.settled()
  }

  /** Resolves when no write is in progress. */
  async settled(): Promise<void> {
    await this.#registriesFile.settled()
    await this.#imagesFile.settled()
  }

  #verdictsFor({ reference }: ManifestName): Map<string, AccessVerdict> {
    // A tag has no colon.
    return reference.includes(':') ? this.#manifests : this.#tags
  }

  #changed(entries: Map<string, unknown>): void {
    this.#isDirty = true
    // The key of an import does not name its manifest.
    if (entries.size > maxEntries)
      this.changes.add(entries === this.#imports ? undefined : entries.keys().take(1))
    evictOldest(entries, maxEntries)
  }
}

const importKey = (image: HeldImage) => `${keyOf(image)} ${image.digest}`

const registryOf = (key: string) => key.slice(0, key.indexOf('/'))

/** Whether a verdict shows that its registry has private images. A 404 counts for a manifest, but not for a mistyped tag. */
export function isWithholding({ isPublic, isVerified, source }: AccessVerdict, reference: string): boolean {
  return !isPublic && (source !== undefined || (isVerified && isDigest(reference)))
}
