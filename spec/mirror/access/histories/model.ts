// The rules of docs/guides/private-images.md, without any of Starling's code. Timing leaves some outcomes open, so the model distinguishes what
// must work from what may.

export const modes = ['credentials', 'list'] as const
export type Mode = (typeof modes)[number]

/** `locked`: public repositories need credentials too. `refusing`: every request gets a 401. `failing`: a 503. */
export type RegistryState = 'up' | 'locked' | 'refusing' | 'failing' | 'unreachable'
export type Credentials = 'right' | 'wrong' | 'none'

/** The settings besides the mode. Containerd's hosts never change, so `disablesDefaultEndpoint` must have no effect. */
export interface Variant {
  readonly sharesImports: boolean
  readonly disablesDefaultEndpoint: boolean
}

export const defaultVariant: Variant = { sharesImports: true, disablesDefaultEndpoint: false }

/** Both registries serve every other repository anonymously. The list names these prefixes. */
export const privatePrefixes = ['team', 'dev', 'open/staff']

interface Image {
  readonly home: string
  readonly base: number
  /** All names of an image are in one registry. The second has a hosts.toml from RKE2. */
  readonly registry?: 1
  /** The registry lacks it until a node has built and pushed it. */
  readonly isBuild?: true
}

export const images: readonly Image[] = [
  { home: 'open/web', base: 0 },
  { home: 'open/db', base: 0 },
  { home: 'team/shop', base: 0 },
  { home: 'team/cart', base: 1 },
  { home: 'team/cart', base: 1 },
  { home: 'team/mail', base: 1 },
  { home: 'dev/api', base: 1 },
  { home: 'open/staff/payroll', base: 0 },
  { home: 'team/wiki', base: 1, registry: 1 },
  { home: 'open/docs', base: 0, registry: 1 },
  { home: 'team/tool', base: 1, isBuild: true },
  { home: 'open/tool', base: 0, isBuild: true },
]

export const homeOf = (image: number): string => images[image]?.home ?? ''
export const baseOf = (image: number): number => images[image]?.base ?? 0
export const registryOf = (image: number): number => images[image]?.registry ?? 0
export const isBuild = (image: number): boolean => images[image]?.isBuild === true
export const ownerOf = (repository: string): string => repository.replace(/\/[^/]*$/, '')
export const isPrivate = (repository: string): boolean =>
  privatePrefixes.some((prefix) => repository.startsWith(`${prefix}/`))

/** Each image has its own tag, so a repository and an image identify a name. */
export interface Name {
  readonly repository: string
  readonly image: number
}

/** A name on a node. */
export interface Copy extends Name {
  readonly node: number
}

interface Holding extends Copy {
  hasTag: boolean
  /** It was pulled or imported, and not only tagged. */
  isGenuine: boolean
  /** Starling may take it for an import, and then never requests it from the registry. */
  mayBeImport: boolean
  /** The node has built it, and has not pushed it yet. */
  isUnpushed: boolean
  grant: 'import' | 'build' | 'served' | undefined
  /** Apart from the grant of a build, which copies do not inherit. */
  mayHaveGrant: boolean
}

export type Part = 'base' | 'top' | 'config' | 'manifest'

/**
 * A pull of a manifest that lists a part of `image` as its layer, although its repository lacks that part. The registry has not
 * validated the manifest. `foreign` is the top layer with a non-distributable type.
 */
export interface Forgery extends Copy {
  readonly registry: number
  readonly part: 'top' | 'foreign' | 'config'
}

export class Model {
  readonly mode: Mode
  state: RegistryState = 'up'
  variant = defaultVariant
  isInstalled = true
  readonly #builds = new Map<number, 'built' | 'pushed'>()
  held: Holding[] = []
  /** Every name that any node has had, because source labels outlast names. */
  readonly #past: Holding[] = []
  /** `node image` of each copy that has lost its top layer. */
  readonly #damaged = new Set<string>()

  constructor(mode: Mode) {
    this.mode = mode
  }

  holders({ repository, image }: Name): Holding[] {
    return this.held.filter((one) => one.repository === repository && one.image === image)
  }

  namesOn({ node, image }: Omit<Copy, 'repository'>): Holding[] {
    return this.held.filter((one) => one.node === node && one.image === image)
  }

  find(copy: Copy): Holding | undefined {
    return this.holders(copy).find(({ node }) => node === copy.node)
  }

  wasBuilt(image: number): boolean {
    return this.#builds.has(image)
  }

  isAuthorized({ repository, image }: Name, credentials: Credentials): boolean {
    if (repository !== homeOf(image) || !this.#isPublished(image)) return false
    if (credentials === 'right') return this.state === 'up' || this.state === 'locked'
    return credentials === 'none' && this.state === 'up' && this.#isPublic(image)
  }

  /** The cluster alone must serve the pull, whatever the registry responds. */
  mustServe(name: Name, isByDigest: boolean): boolean {
    return (
      this.isInstalled &&
      this.holders(name).some((one) => this.#isOpen(one) && this.#isIntact(one) && (isByDigest || one.hasTag))
    )
  }

  /** If false, a pull that the registry has not authorized is a leak. */
  mayServe(name: Name): boolean {
    const { repository, image } = name
    if (this.mode === 'list') return !isPrivate(repository) && this.#wasOpen((one) => one.image === image)
    return this.holders(name).some(
      (one) => one.mayHaveGrant || (one.isUnpushed && this.variant.sharesImports),
    )
  }

  /** The layers that a permitted pull must not download from the registry. */
  fromPeers(name: Name): Part[] {
    const { repository, image } = name
    const borrows = this.mode === 'credentials' && !this.isAuthorized(name, 'none') && !this.mayServe(name)
    const lends = (one: Holding) =>
      one.repository === repository ||
      this.#isOpen(one) ||
      (borrows && ownerOf(one.repository) === ownerOf(repository))
    const serving = this.held.filter(
      (one) => this.isInstalled && one.isGenuine && registryOf(one.image) === registryOf(image) && lends(one),
    )
    return [
      ...(serving.some((one) => baseOf(one.image) === baseOf(image)) ? (['base'] as const) : []),
      ...(serving.some((one) => one.image === image && this.#isIntact(one)) ? (['top'] as const) : []),
    ]
  }

  /** May a client that is authorized for the repository read a part of the image by its digest? */
  mayRead({ repository, image }: Name, part: Part): boolean {
    const contains = (one: Name) =>
      part === 'base' ? baseOf(one.image) === baseOf(image) : one.image === image
    return this.#wasOpen(contains) || this.#past.some((one) => contains(one) && one.repository === repository)
  }

  /** May the forged image get the part from a peer? */
  mayBorrow(forgery: Forgery): boolean {
    const { registry, repository, image, part } = forgery
    if (this.mayRead(forgery, 'top')) return true
    if (this.mode !== 'credentials' || part !== 'top' || registry !== registryOf(image)) return false
    if (!isPrivate(repository) && this.state === 'up') return false
    return this.#past.some((one) => one.image === image && ownerOf(one.repository) === ownerOf(repository))
  }

  pulled(copy: Copy, isByDigest: boolean): void {
    const isNew = this.find(copy) === undefined
    const isFirst = !this.held.some(({ image }) => image === copy.image)
    // With `credentials`, an earlier refusal does not matter.
    const isChecked =
      this.mode === 'credentials' &&
      this.namesOn(copy).length === 0 &&
      !this.holders(copy).some((one) => one.mayBeImport || one.isUnpushed)
    const isServed = this.isInstalled && (isFirst || isChecked) && this.isAuthorized(copy, 'none')
    const lenders = this.isInstalled ? this.holders(copy) : []
    const grant = lenders.find((one) => one.grant && one.grant !== 'build' && this.#isOpen(one))?.grant
    const holding = this.#add(copy)
    holding.hasTag ||= !isByDigest
    holding.isGenuine = true
    holding.mayHaveGrant ||= lenders.some((one) => one.mayHaveGrant)
    holding.mayBeImport ||= lenders.some((one) => one.mayBeImport)
    if (isNew) holding.grant = grant ?? (isServed ? 'served' : undefined)
    // The pull overwrites the labels that prove an import or a build.
    else if (!this.isInstalled || holding.isUnpushed) holding.grant = undefined
    this.setState(this.state)
  }

  imported(copy: Copy): void {
    const holding = Object.assign(this.#add(copy), { hasTag: true, isGenuine: true, mayBeImport: true })
    if (this.variant.sharesImports) Object.assign(holding, { grant: 'import', mayHaveGrant: true })
    this.#damaged.delete(`${copy.node} ${copy.image}`)
    this.setState(this.state)
  }

  built(copy: Copy): void {
    const grant = this.variant.sharesImports ? 'build' : undefined
    Object.assign(this.#add(copy), { hasTag: true, isGenuine: true, isUnpushed: true, grant })
    this.#builds.set(copy.image, 'built')
  }

  pushed(copy: Copy): void {
    Object.assign(this.#add(copy), { isUnpushed: false, grant: undefined })
    this.#builds.set(copy.image, 'pushed')
    this.setState(this.state)
  }

  /** The holders request all their images: after the installation, and then daily. */
  requestedAll(): void {
    for (const one of this.held)
      if (!one.mayBeImport && this.isAuthorized(one, 'none')) one.grant ??= 'served'
  }

  tagged(source: Copy, repository: string): void {
    const original = this.find(source)
    const mayHaveGrant = this.namesOn(source).some((one) => one.mayHaveGrant)
    const holding = Object.assign(this.#add({ ...source, repository }), { hasTag: true })
    holding.mayHaveGrant = mayHaveGrant || this.holders(holding).some((one) => one.mayHaveGrant)
    const isShared = this.mode !== 'list' && this.variant.sharesImports
    if (isShared && original !== undefined && this.#isOpen(original)) holding.grant = 'import'
    this.setState(this.state)
  }

  removed(copy: Copy): void {
    const holding = this.find(copy)
    this.held = this.held.filter((one) => one !== holding)
    if (this.namesOn(copy).length === 0) this.#damaged.delete(`${copy.node} ${copy.image}`)
  }

  damaged({ node, image }: Copy): void {
    this.#damaged.add(`${node} ${image}`)
  }

  setState(state: RegistryState): void {
    this.state = state
    // A node may notice the registry's refusal at any time.
    if (state === 'locked' || state === 'refusing')
      for (const one of this.held) if (one.grant === 'served') one.grant = undefined
    // A holder may probe an image, or adopt a peer's result, at any time.
    for (const one of this.held.filter(({ image }) => this.#isPublic(image)))
      one.mayHaveGrant ||=
        state === 'up' || this.held.some((other) => other.image === one.image && other.mayHaveGrant)
  }

  #isOpen({ repository, isGenuine, grant }: Holding): boolean {
    if (this.mode === 'list') return isGenuine && !isPrivate(repository)
    return grant !== undefined
  }

  #isPublished(image: number): boolean {
    return !isBuild(image) || this.#builds.get(image) === 'pushed'
  }

  #isPublic(image: number): boolean {
    return this.#isPublished(image) && !isPrivate(homeOf(image))
  }

  #wasOpen(matches: (name: Name) => boolean): boolean {
    const mayBeOpen = (one: Holding) =>
      this.mode === 'list'
        ? !isPrivate(one.repository) && (one.isGenuine || one.mayHaveGrant)
        : one.mayHaveGrant || (one.isUnpushed && this.variant.sharesImports)
    return this.#past.some((one) => matches(one) && (this.#isPublic(one.image) || mayBeOpen(one)))
  }

  #isIntact({ node, image }: Copy): boolean {
    return !this.#damaged.has(`${node} ${image}`)
  }

  #add(copy: Copy): Holding {
    const known = this.find(copy)
    if (known !== undefined) return known
    const { node, repository, image } = copy
    const holding = {
      node,
      repository,
      image,
      hasTag: false,
      isGenuine: false,
      mayBeImport: false,
      isUnpushed: false,
      grant: undefined,
      mayHaveGrant: false,
    }
    this.held.push(holding)
    this.#past.push(holding)
    return holding
  }
}
