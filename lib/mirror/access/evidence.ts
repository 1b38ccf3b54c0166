import { join } from 'node:path'
import { evictOldest } from '../../base/core/bounded.ts'
import { Changes } from '../../base/core/changes.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { Logger } from '../../base/core/ports.ts'
import { isRegistryHost, isRepository, isTag } from '../../base/core/reference.ts'
import { dockerNamespace } from '../../base/core/store-view.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { LocalImage } from './imported-images.ts'
import { type ImportProof, importProofs } from './rules/image-access.ts'
import {
  type AccessVerdict,
  byDigest,
  type HeldImage,
  keyOf,
  type ManifestName,
  supersedes,
} from './verdict.ts'

/** Applies to each kind of evidence. The oldest entry is dropped. */
const maxEntries = 8_192
const maxRegistries = 1_024

/** A name that counts as an import. */
export interface ImportEvidence {
  readonly proof: ImportProof
  /** `import`, or the `registry/repository` of the public image that root has renamed. Version 0.7.0 and earlier recorded none. */
  readonly basis: string | undefined
}

type Document = Readonly<Record<string, unknown>>

/**
 * The persistent facts behind grants. The file keeps version 1 and its fields `verdicts`,
 * `imported` and `confirmedImports`, so that an earlier release can still read it.
 */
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
  /** The verdicts of version 0.4.0 and earlier, by repository. */
  readonly #repositories = new Map<string, AccessVerdict>()
  /** By `importKey`. */
  readonly #imports = new Map<string, ImportEvidence>()
  /** The imports of version 0.5.0 and earlier, by `registry@digest`, until they are migrated. */
  readonly #unnamedImports = new Map<string, ImportProof>()
  /** An image that containerd has pulled from each registry that does not respond to Starling. */
  readonly #bypassed = new Map<string, ManifestName>()
  readonly #registriesFile: StateFile<Document>
  readonly #imagesFile: StateFile<Document>
  #isMigrated = false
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
    for (const row of listOf(contacts?.upForContainerd)) {
      const [registry = '', repository = '', reference = ''] = listOf(row).map(String)
      if (isRegistryHost(registry) && isRepository(repository) && (isTag(reference) || isDigest(reference)))
        this.#bypassed.set(registry, { registry, repository, reference })
    }
    const saved = await this.#imagesFile.load()
    const confirmed = new Set(listOf(saved?.confirmedImports))
    for (const key of saved?.importedNames === undefined ? listOf(saved?.imported) : [])
      if (typeof key === 'string')
        this.#unnamedImports.set(key, confirmed.has(key) ? 'confirmed' : 'presumed')
    for (const [key, proof, basis] of listOf(saved?.importedNames).map(listOf))
      if (typeof key === 'string')
        this.#imports.set(key, {
          proof: importProofs.find((one) => one === proof) ?? 'presumed',
          basis: typeof basis === 'string' ? basis : undefined,
        })
    readVerdicts(saved?.verdicts, this.#repositories)
    readVerdicts(saved?.manifests, this.#manifests)
    readVerdicts(saved?.displaced, this.#displaced)
    readVerdicts(saved?.tags, this.#tags)
    // Version 0.7.0 and earlier kept only the verdicts.
    for (const [key, verdict] of [...this.#repositories, ...this.#manifests, ...this.#tags])
      if (isWithholding(verdict, key.split(' ')[1] ?? '')) this.addWithholding(registryOf(key))
    this.#isMigrated = saved?.isMigrated === true
  }

  /** Copies the evidence of earlier releases to the images that the node holds at its upgrade. Later calls do nothing. */
  migrate(images: readonly LocalImage[]): void {
    for (const image of images) if (this.importOf(image) === undefined) this.#migrateImport(image)
    this.#isDirty ||= this.#unnamedImports.size > 0
    this.#unnamedImports.clear()
    if (this.#isMigrated) return
    this.#isMigrated = true
    this.#isDirty ||= this.#repositories.size > 0
    for (const image of images) {
      const earlier = this.#repositories.get(`${image.registry}/${image.repository}`)
      const name = byDigest(image, image.digest)
      const verdict = earlier && { ...earlier, isVerified: false }
      if (verdict?.isPublic && supersedes(verdict, this.verdict(name))) this.setVerdict(name, verdict)
    }
  }

  /** An earlier release also recorded a private image that was imported under another name, and a build that Docker has pushed since. */
  #migrateImport(image: LocalImage): void {
    const { registry, digest, provenance, stored } = image
    const proof = this.#unnamedImports.get(`${registry}@${digest}`)
    if (
      proof === undefined ||
      provenance === 'built' ||
      provenance === 'staged' ||
      (proof === 'presumed' && stored.pulled)
    )
      return
    const isDoubtful = stored.namespace === dockerNamespace || this.verdictOfImage(image)?.isPublic === false
    this.setImport(image, { proof: isDoubtful ? 'presumed' : proof, basis: undefined })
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

  /** The registries that containerd has reached since Starling lost contact, each with an image to request again. */
  get upForContainerd(): ReadonlyMap<string, ManifestName> {
    return this.#bypassed
  }

  /** @param image undefined once the registry responds to Starling */
  setUpForContainerd(registry: string, image: ManifestName | undefined): void {
    if (this.#bypassed.has(registry) === (image !== undefined)) return
    if (image === undefined) this.#bypassed.delete(registry)
    else evictOldest(this.#bypassed.set(registry, image), maxRegistries)
    this.#saveRegistries()
  }

  #saveRegistries(): void {
    void this.#registriesFile.save(() => ({
      registries: [...this.#reached],
      withholding: [...this.#withholding],
      upForContainerd: Array.from(this.#bypassed.values(), (one) => [
        one.registry,
        one.repository,
        one.reference,
      ]),
    }))
  }

  verdict(name: ManifestName): AccessVerdict | undefined {
    const own = this.#verdictsFor(name).get(keyOf(name))
    if (own?.standing === 'ended') return undefined
    if (own !== undefined || !isDigest(name.reference)) return own
    const earlier = this.#repositories.get(`${name.registry}/${name.repository}`)
    return earlier?.isPublic === false ? { ...earlier, isVerified: false } : undefined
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
    // After a rollback, the repository's verdict would expose this image.
    const repository = `${name.registry}/${name.repository}`
    if (!verdict.isPublic && this.#repositories.get(repository)?.isPublic)
      this.#repositories.delete(repository)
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
    if (this.#isDirty) {
      this.#isDirty = false
      void this.#imagesFile.save(() => ({
        verdicts: rowsOf(this.#repositories),
        manifests: rowsOf(this.#manifests),
        tags: rowsOf(this.#tags),
        displaced: this.#displaced.size === 0 ? undefined : rowsOf(this.#displaced),
        ...this.#importFields(),
        isMigrated: this.#isMigrated,
      }))
    }
    await this.settled()
  }

  /** Resolves when no write is in progress. */
  async settled(): Promise<void> {
    await this.#registriesFile.settled()
    await this.#imagesFile.settled()
  }

  #importFields(): Document {
    const named = Array.from(this.#imports, ([key, { proof, basis }]) => [key, proof, basis] as const)
    const unnamed = [...this.#unnamedImports, ...named].map(([key, proof]) => ({
      key: key.replace(/\/.* /, '@'),
      proof,
    }))
    const keysOf = (rows: typeof unnamed) => [...new Set(rows.map(({ key }) => key))]
    return {
      imported: keysOf(unnamed),
      confirmedImports: keysOf(unnamed.filter(({ proof }) => proof === 'confirmed')),
      // This field marks the migration as complete.
      importedNames: this.#unnamedImports.size === 0 ? named : undefined,
    }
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

/** A public verdict without the last column is from version 0.7.0 or earlier. */
function rowsOf(verdicts: ReadonlyMap<string, AccessVerdict>): unknown[] {
  return Array.from(verdicts, ([key, one]) => [
    key,
    one.isPublic,
    one.atMs,
    one.isVerified,
    one.source,
    one.isForbidden,
    one.standing ?? 'current',
  ])
}

function readVerdicts(rows: unknown, verdicts: Map<string, AccessVerdict>): void {
  for (const [key, isPublic, atMs, isVerified, source, isForbidden, standing] of listOf(rows).map(listOf)) {
    if (typeof key !== 'string' || typeof atMs !== 'number') continue
    verdicts.set(key, {
      isPublic: isPublic === true,
      atMs,
      isVerified: isVerified === true,
      source: typeof source === 'string' ? source : undefined,
      isForbidden: isForbidden === true,
      standing: isPublic === true ? savedStanding(standing) : undefined,
    })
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
  return new StateFile(path, { what, maxSizeBytes: maxEntries * 4_096, encode, decode }, log)
}

/** Earlier releases saved no standing. */
function savedStanding(standing: unknown): AccessVerdict['standing'] {
  if (standing === 'current') return undefined
  return standing === 'ended' ? standing : 'provisional'
}
