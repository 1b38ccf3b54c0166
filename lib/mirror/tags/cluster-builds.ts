import { type CatalogService, digestsOf, type TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { Platform } from '../../base/core/platform.ts'
import type { TagRules } from '../../base/core/settings.ts'
import type { OpenImages } from '../access/open-images.ts'
import type { MachineTag, MachineTagOptions, MachineTags } from './machine-tags.ts'
import { definingImports, isOfImport, majorityDigest, newest } from './rules/builds.ts'
import type { TagNotes } from './tag-notes.ts'

export interface ClusterBuildsOptions {
  readonly catalog: Pick<CatalogService, 'findTag'>
  readonly machineTags: Pick<MachineTags, 'find' | 'known'>
  readonly notes: Pick<TagNotes, 'of' | 'isOwn'>
  readonly images: Pick<OpenImages, 'accessOf'>
  readonly tagRules: (registry: string) => TagRules
}

/** The build that the cluster serves under a tag. */
export interface ClusterBuild {
  /** Undefined if there is none for the platform, or if `disputedTags` refuses the tag. */
  readonly digest: Digest | undefined
  readonly found: MachineTag
  /** The build takes precedence over the registry. Only `resolveTags: current` sets it. */
  readonly isImport: boolean
}

export interface BuildQuery {
  /** Defaults to this node's platform. */
  readonly platform?: Platform | undefined
  /** Ignores the tag's other builds. */
  readonly only?: readonly Digest[]
}

/** Chooses among the builds that nodes hold under a tag, in every mode. Serving, `explain`, `images` and imports all call it. */
export class ClusterBuilds {
  readonly #options: ClusterBuildsOptions

  constructor(options: ClusterBuildsOptions) {
    this.#options = options
  }

  held({ registry, repository, tag }: TagName): readonly Digest[] {
    return digestsOf(this.#options.catalog.findTag(registry, repository, tag))
  }

  /** The builds, of any platform, that take precedence over the registry. */
  imports(name: TagName): readonly Digest[] {
    const { catalog, notes, tagRules } = this.#options
    if (tagRules(name.registry).resolve !== 'current') return []
    const found = catalog.findTag(name.registry, name.repository, name.tag)
    return found.state === 'agreed' && found.isImport ? [found.digest] : definingImports(notes.of(name))
  }

  /** Reads the manifests that the choice needs. Never rejects. */
  async choose(name: TagName, query: BuildQuery = {}): Promise<ClusterBuild> {
    const { machineTags } = this.#options
    const { all, imports } = this.#searches(name, query)
    const imported = imports && (await machineTags.find(name, imports))
    return suits(imported) ? chosen(imported, all, true) : chosen(await machineTags.find(name, all), all)
  }

  /**
   * Chooses the newest of these builds, even if they have lost the tag. Never rejects.
   * @param rank returns a build's time in seconds
   */
  async chooseAmong(
    name: TagName,
    among: readonly Digest[],
    rank: (digest: Digest) => number,
  ): Promise<Digest | undefined> {
    if (!this.mayChoose(name)) return undefined
    const { all } = this.#searches(name, {})
    const options = { ...all, among, rank, majority: true }
    return chosen(await this.#options.machineTags.find(name, options), options).digest
  }

  /** False if `disputedTags` refuses the tag. */
  mayChoose(name: TagName): boolean {
    return this.#options.tagRules(name.registry).disputed === 'majority' || this.held(name).length <= 1
  }

  /** Like `choose`, but never waits. See `MachineTags.known`. */
  known(name: TagName): ClusterBuild {
    const { machineTags } = this.#options
    const { all, imports } = this.#searches(name, {})
    const imported = imports && machineTags.known(name, imports)
    return suits(imported) ? chosen(imported, all, true) : chosen(machineTags.known(name, all), all)
  }

  /** The choice for a peer, whose platform is unknown. */
  announced({ registry, repository, tag }: TagName): ClusterBuild {
    const { catalog, tagRules } = this.#options
    return chosen(catalog.findTag(registry, repository, tag), {
      majority: tagRules(registry).disputed === 'majority',
    })
  }

  #searches(name: TagName, { platform, only }: BuildQuery) {
    const { notes, images, tagRules } = this.#options
    const { registry, repository, tag: reference } = name
    const { resolve, disputed } = tagRules(registry)
    const all: MachineTagOptions = { platform, only, majority: disputed === 'majority' }
    if (resolve !== 'current') return { all }
    const known = notes.of(name)
    const byAge: MachineTagOptions = {
      rank: (digest) => newest(known.filter((note) => note.digest === digest)),
      isOwn: (digest) => platform === undefined && notes.isOwn(name, digest),
      isOpen: (digest) => images.accessOf({ registry, repository, reference, digest }).isOpen,
      // An import or a local build may hide the registry's index, so it suits only its own platform.
      isPulled: (digest) =>
        platform === undefined && !known.some((note) => note.digest === digest && isOfImport(note)),
      ...all,
    }
    const imports = this.imports(name).filter((digest) => only?.includes(digest) ?? true)
    return { all: byAge, imports: imports.length === 0 ? undefined : { ...byAge, only: imports } }
  }
}

const suits = (found: MachineTag | undefined): found is MachineTag =>
  found?.state === 'agreed' || found?.state === 'disputed'

function chosen(found: MachineTag, { majority }: MachineTagOptions, isImport = false): ClusterBuild {
  const winner = found.state === 'disputed' && majority ? majorityDigest(found.sides) : undefined
  return { digest: found.state === 'agreed' ? found.digest : winner, found, isImport }
}
