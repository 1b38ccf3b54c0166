// The rules of docs/security.md, without any of Starling's code. Timing leaves some outcomes open, so the model distinguishes what
// must work from what may.

export const modes = ['credentials', 'auto', 'list'] as const
export type Mode = (typeof modes)[number]

/** `locked`: public repositories need credentials too. `refusing`: every request gets a 401. `failing`: a 503. */
export type RegistryState = 'up' | 'locked' | 'refusing' | 'failing' | 'unreachable'
export type Credentials = 'right' | 'wrong' | 'none'

/** The registry's images. It serves `open/` anonymously, and the list names `team/`. */
export const images = [
  { home: 'open/web', base: 0 },
  { home: 'open/db', base: 0 },
  { home: 'team/shop', base: 0 },
  { home: 'team/cart', base: 1 },
  { home: 'team/cart', base: 1 },
  { home: 'team/mail', base: 1 },
] as const

export const homeOf = (image: number): string => images[image]?.home ?? ''
export const baseOf = (image: number): number => images[image]?.base ?? 0
const isPublic = (image: number) => homeOf(image).startsWith('open/')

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
  grant: 'import' | 'served' | undefined
  mayHaveGrant: boolean
}

export type Part = 'base' | 'top' | 'config' | 'manifest'

export class Model {
  readonly mode: Mode
  state: RegistryState = 'up'
  held: Holding[] = []
  /** Every name that any node has had, because source labels outlast names. */
  readonly #past: Holding[] = []
  /** `node image` of each copy that has lost its top layer. */
  readonly #damaged = new Set<string>()
  #hasRefusedPublic = false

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

  isAuthorized({ repository, image }: Name, credentials: Credentials): boolean {
    if (repository !== homeOf(image)) return false
    if (credentials === 'right') return this.state === 'up' || this.state === 'locked'
    return credentials === 'none' && this.state === 'up' && isPublic(image)
  }

  /** The cluster alone must serve the pull, whatever the registry responds. */
  mustServe(name: Name, isByDigest: boolean): boolean {
    return this.holders(name).some(
      (one) => this.#isOpen(one) && this.#isIntact(one) && (isByDigest || one.hasTag),
    )
  }

  /** If false, a pull that the registry has not authorized is a leak. */
  mayServe(name: Name): boolean {
    const { repository, image } = name
    if (this.mode === 'list')
      return !repository.startsWith('team/') && this.#wasOpen((one) => one.image === image)
    return this.holders(name).some((one) => one.mayHaveGrant || (this.mode === 'auto' && isPublic(image)))
  }

  /** The layers that a permitted pull must not download from the registry. */
  fromPeers({ repository, image }: Name): Part[] {
    const serving = this.held.filter(
      (one) =>
        one.isGenuine && (this.mode === 'credentials' || one.repository === repository || this.#isOpen(one)),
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

  pulled(copy: Copy, isByDigest: boolean): void {
    const isNew = this.find(copy) === undefined
    const isFirst = !this.held.some(({ image }) => image === copy.image)
    const grant = this.holders(copy).find((one) => one.grant && this.#isOpen(one))?.grant
    const mayHaveGrant = this.holders(copy).some((one) => one.mayHaveGrant)
    const holding = this.#add(copy)
    holding.hasTag ||= !isByDigest
    holding.isGenuine = true
    holding.mayHaveGrant ||= mayHaveGrant
    if (isNew) holding.grant = grant ?? (isFirst && this.isAuthorized(copy, 'none') ? 'served' : undefined)
    this.setState(this.state)
  }

  imported(copy: Copy): void {
    Object.assign(this.#add(copy), { hasTag: true, isGenuine: true, grant: 'import', mayHaveGrant: true })
    this.#damaged.delete(`${copy.node} ${copy.image}`)
  }

  tagged(source: Copy, repository: string): void {
    const original = this.find(source)
    const mayHaveGrant = this.namesOn(source).some((one) => one.mayHaveGrant)
    const holding = Object.assign(this.#add({ ...source, repository }), { hasTag: true })
    holding.mayHaveGrant = mayHaveGrant || this.holders(holding).some((one) => one.mayHaveGrant)
    if (this.mode !== 'list' && original !== undefined && this.#isOpen(original)) holding.grant = 'import'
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
    this.#hasRefusedPublic ||= state === 'locked' || state === 'refusing'
    // A holder may probe an image, or adopt a peer's result, at any time.
    for (const one of this.held.filter(({ image }) => isPublic(image)))
      one.mayHaveGrant ||=
        state === 'up' || this.held.some((other) => other.image === one.image && other.mayHaveGrant)
  }

  #isOpen({ repository, isGenuine, grant }: Holding): boolean {
    if (this.mode === 'list') return isGenuine && !repository.startsWith('team/')
    return grant === 'import' || (grant === 'served' && !(this.mode === 'auto' && this.#hasRefusedPublic))
  }

  #wasOpen(matches: (name: Name) => boolean): boolean {
    const mayBeOpen = (one: Holding) =>
      this.mode === 'list'
        ? !one.repository.startsWith('team/') && (one.isGenuine || one.mayHaveGrant)
        : one.mayHaveGrant
    return this.#past.some((one) => matches(one) && (isPublic(one.image) || mayBeOpen(one)))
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
      grant: undefined,
      mayHaveGrant: false,
    }
    this.held.push(holding)
    this.#past.push(holding)
    return holding
  }
}
