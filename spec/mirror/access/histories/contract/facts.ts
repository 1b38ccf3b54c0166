// The facts to which the rules of oracle.ts apply. They follow from a history's steps, and never from Starling's state.

import { HeldTags, keepers, sameTag } from './held-tags.ts'
import {
  type Build,
  builds,
  type Endpoints,
  type Installation,
  type Pull,
  type RegistryState,
  type Step,
  secretsOf,
  type Tag,
} from './steps.ts'

/** The build that a pull has returned, or undefined if it has failed. */
export type Outcome = number | undefined

/** `refused` and `blocked` builds were public, until the registry withdrew them. */
export type Standing = 'public' | 'private' | 'refused' | 'blocked'

interface Copy extends Build {
  readonly node: number
  /** The registry itself serves it anonymously, and neither an import nor other endpoints have interfered since its pull. */
  isProtected: boolean
  /** The faults that may have kept Starling from learning that it is public. */
  readonly hiddenBy: Set<RegistryState>
}

/** The traces of faults, none of which may outlast a healthy minute. */
class Faults {
  /** The standings that a public build may have, by `keyOf`. */
  readonly standings = new Map<string, readonly Standing[]>()
  /** Public builds that were pulled during a fault, so Starling may not know yet that they are public. */
  readonly unverified: Copy[] = []
  /** The nodes that may have met a rate limit. */
  readonly limited = new Set<number>()
}

export const isLoaded = (build: Outcome) => build === builds.hotfix || build === builds.preloaded
const isPublic = ({ repository, build }: Build) =>
  repository.startsWith('open/') && build !== builds.restricted
const sameBuild = (a: Build, b: Build) => a.repository === b.repository && a.build === b.build
const keyOf = ({ repository, build }: Build) => `${repository} ${build}`
const userOf = (pull: Pull) => `${pull.namespace} ${secretsOf(pull).map(({ name }) => name)}`

/** A new build is requested repeatedly for this long after its first pull. */
const newMs = 180_000
const hiding = new Set<RegistryState>([
  'locked',
  'diverted',
  'refusing',
  'broken-tokens',
  'limit',
  'anonymous-limit',
])
const withdrawals: Partial<Record<RegistryState, Standing>> = {
  locked: 'refused',
  diverted: 'refused',
  refusing: 'refused',
  'broken-tokens': 'refused',
  blocked: 'blocked',
}

export class Facts {
  state: RegistryState = 'up'
  endpoints: Endpoints = 'registry'
  isDeclared = false
  readonly isStandalone: boolean
  /** The pods that get a private build in an outage. */
  readonly audience: 'namespaces' | 'all' | 'none'
  readonly #wasRefused: (build: Build) => boolean
  readonly #pushed: (Tag & Build)[] = []
  #published: (Tag & Build)[] = []
  #imported: (Tag & Build)[] = []
  /** Every name of a completed import, because nodes may keep it as an ordinary image. */
  readonly #everImported: (Tag & Build)[] = []
  readonly #tags = new HeldTags()
  #runs: (Build & { readonly user: string; readonly tag: string | undefined })[] = []
  #copies: Copy[] = []
  #faults = new Faults()
  /** By `keyOf`. */
  readonly #firstPullMs = new Map<string, number>()

  /** @param wasRefused whether the registry's log shows that it has refused a build to Starling */
  constructor(installation: Installation, wasRefused: (build: Build) => boolean) {
    this.isStandalone = installation !== 'kubernetes'
    this.audience = ({ kubernetes: 'namespaces', hosts: 'none', 'trusting-hosts': 'all' } as const)[
      installation
    ]
    this.#wasRefused = wasRefused
  }

  /** Each standing that the build may have. There are several where the manual leaves Starling time to notice a change. */
  standings(build: Build): readonly Standing[] {
    if (isLoaded(build.build) || this.#currentImports().some((one) => sameBuild(one, build)))
      return ['public']
    // Nodes may still have the build that a later import has replaced.
    if (this.isImported(build)) return ['public', 'private']
    // Without any endpoint, the operator has declared an air gap.
    const isExposed =
      this.endpoints === 'none'
        ? !this.#wasRefused(build)
        : this.endpoints === 'cache' && this.#pushed.some((one) => sameBuild(one, build))
    if (!isPublic(build)) return isExposed ? ['public', 'private'] : ['private']
    const known = (this.isDeclared ? undefined : this.#faults.standings.get(keyOf(build))) ?? ['public']
    const isProtected = this.#copies.some((copy) => copy.isProtected && sameBuild(copy, build))
    return isProtected ? known : [...known, 'private']
  }

  mustBePublic(build: Build): boolean {
    return this.standings(build).every((standing) => standing === 'public')
  }

  isImported(build: Build): boolean {
    return this.#imported.some((one) => sameBuild(one, build))
  }

  isHeld(build: Build): boolean {
    return this.#copies.some((copy) => sameBuild(copy, build))
  }

  /** The build that Starling's import has under the pulled tag. */
  importOf(name: Tag | Build): Outcome {
    return 'tag' in name ? this.#imported.findLast((one) => sameTag(one, name))?.build : undefined
  }

  /** The build that the registry has under the name. */
  published(name: Tag | Build): Outcome {
    return 'tag' in name
      ? this.#published.findLast((one) => sameTag(one, name))?.build
      : this.#pushed.find((one) => sameBuild(one, name))?.build
  }

  /** The cluster's build. */
  newest(name: Tag | Build): Outcome {
    return 'tag' in name ? this.#tags.newest(name) : name.build
  }

  /** The builds that the pod's namespace has run with the same secrets' names. */
  buildsThatRan(pull: Pull): number[] {
    const user = userOf(pull)
    return this.#runs.flatMap((run) =>
      run.user === user && run.repository === pull.repository ? run.build : [],
    )
  }

  newestThatRan(pull: Pull): Outcome {
    const ran = this.buildsThatRan(pull)
    return 'tag' in pull ? this.#tags.newestAmong(pull, ran) : ran.find((build) => build === pull.build)
  }

  /** Whether a pod like this one was the last to run the name. */
  wasLastToRun(pull: Pull): boolean {
    const isNamed = (run: Build & { readonly tag: string | undefined }) =>
      'tag' in pull ? run.repository === pull.repository && run.tag === pull.tag : sameBuild(run, pull)
    return this.#runs.findLast(isNamed)?.user === userOf(pull)
  }

  /** Whether the pulling node has a newer build under the tag, and a pod has run that build. */
  goesBack(pull: Pull, build: number): boolean {
    const present = 'tag' in pull ? this.#tags.on(pull.node, pull) : undefined
    if (!('tag' in pull) || present === undefined || present === build) return false
    if (
      this.audience === 'namespaces' &&
      !this.#runs.some((run) => sameBuild(run, { ...pull, build: present }))
    )
      return false
    return this.#tags.newestAmong(pull, [present, build]) === present
  }

  /** Until a healthy minute has passed, a node that has met a rate limit may take a new fault for the same limit. */
  mayPause(node: number): boolean {
    return this.#faults.limited.has(node)
  }

  /** The builds that any pod must get, whatever the registry responds. */
  promised(): Build[] {
    return [
      ...this.#currentImports(),
      ...this.#copies.filter((copy) => copy.isProtected && this.mustBePublic(copy)),
    ]
  }

  /** Omits the tags of the plugin's imports, whose copies the cluster places by itself. */
  heldTags() {
    return this.#tags.all().filter(({ name }) => this.importOf(name) === undefined)
  }

  kept(): Build[] {
    return this.#copies.filter(({ node }) => node === keepers)
  }

  /** Call before judging a pull. The cluster notices a withdrawal with the next pull by tag. */
  began(pull: Pull): void {
    const [withdrawal, build] = [withdrawals[this.state], this.newest(pull)]
    if (withdrawal === undefined || build === undefined || !('tag' in pull) || this.mayPause(pull.node))
      return
    if (build !== this.published(pull) || this.importOf(pull) !== undefined) return
    const key = keyOf({ ...pull, build })
    // A refusal does not show that a block has ended.
    const block = this.#faults.standings.get(key)?.filter((standing) => standing === 'blocked') ?? []
    this.#faults.standings.set(key, [...new Set([withdrawal, ...block])])
  }

  /** Call after judging a pull. */
  ended(pull: Pull): void {
    if (pull.isBrieflyLimited) this.#faults.limited.add(pull.node)
  }

  /** A pull while Starling was stopped. */
  bypassed(node: number, tag: Tag, build: number): void {
    if (this.#tags.on(node, tag) !== build) this.#tags.set(node, tag, build, 'registry')
  }

  /** @param from `registry` if the registry has named the build */
  pulled(pull: Pull, build: number, from: 'registry' | 'peer'): void {
    const { node, repository } = pull
    if ('tag' in pull) this.#tags.set(node, pull, build, from)
    const isOwn = (one: Copy) => [node, keepers].includes(one.node) && sameBuild(one, { repository, build })
    const faults = this.#copies.filter(isOwn).flatMap((one) => [...one.hiddenBy])
    const hiddenBy = hiding.intersection(new Set([...faults, pull.isBrieflyLimited ? 'limit' : this.state]))
    const copy = { node, repository, build, isProtected: false, hiddenBy }
    this.#firstPullMs.getOrInsert(keyOf(copy), Date.now())
    const wasProtected = this.#copies.some((one) => one.isProtected && sameBuild(one, copy))
    this.#copies.push(copy)
    const wasImported = this.#everImported.some((one) => one.repository === repository)
    if (this.endpoints !== 'registry' || wasImported || !isPublic(copy)) return
    copy.isProtected = wasProtected || (from === 'registry' && this.state === 'up' && hiddenBy.size === 0)
    if (from === 'registry') this.#faults.unverified.push(copy)
    this.#mayNotice(copy)
  }

  /** A container has used the node's build. That prolongs the build's life, and opens it only to the pod's namespace. */
  ran(pull: Pull, build: number): void {
    const [{ node, repository }, tag] = [pull, 'tag' in pull ? pull.tag : undefined]
    if (pull.namespace !== undefined) this.#runs.push({ repository, build, tag, user: userOf(pull) })
    if ('tag' in pull) this.#tags.keep(pull)
    const copy = this.#copies.findLast((one) => one.node === node && sameBuild(one, { repository, build }))
    if (copy !== undefined) this.#copies.push({ ...copy, node: keepers })
  }

  apply(step: Step): void {
    const unprotect = (matches: (copy: Copy) => boolean) => {
      for (const copy of this.#copies.filter(matches)) copy.isProtected = false
      this.#faults.unverified.length = 0
    }
    switch (step.type) {
      case 'load':
        if (step.by === 'ctr') this.#tags.set(step.node, step, builds.hotfix, 'hotfix')
        else this.#tags.set(step.node, step, builds.preloaded, 'preload')
        return
      case 'unload':
        this.#tags.delete((name) => name.node === step.node && sameTag(name, step))
        return
      case 'push':
        for (const list of [this.#pushed, this.#published]) list.push(step)
        return
      case 'delete':
        this.#published = this.#published.filter((one) => !sameTag(one, step))
        return
      case 'import':
        if (step.outcome !== 'completed') return
        for (const list of [this.#imported, this.#everImported]) list.push(step)
        unprotect(({ repository }) => repository === step.repository)
        return
      case 'remove':
        this.#imported = this.#imported.filter((one) => !sameTag(one, step))
        this.#tags.delete((name) => sameTag(name, step))
        return
      case 'evict':
        this.#copies = this.#copies.filter((copy) => copy.node !== step.node || !sameBuild(copy, step))
        this.#tags.delete((name) => name.node === step.node && sameBuild(name, step))
        return
      case 'recreate':
        this.#runs = this.#runs.map((run) =>
          run.user.startsWith(`${step.namespace} `) ? { ...run, user: 'an earlier tenant' } : run,
        )
        return
      case 'endpoints':
        this.endpoints = step.endpoints
        unprotect(() => true)
        return
      case 'declare':
        this.isDeclared = step.isDown
        return
      case 'registry':
        this.state = step.state
        if (step.state === 'limit' || step.state === 'anonymous-limit')
          for (const node of [0, 1, 2]) this.#faults.limited.add(node)
        for (const copy of this.#copies) {
          if (!copy.isProtected && hiding.has(step.state)) copy.hiddenBy.add(step.state)
          this.#mayNotice(copy)
        }
        return
      case 'recover':
        this.state = 'up'
        for (const build of this.#faults.unverified.filter((one) => this.#isRequestedAgain(one)))
          for (const copy of this.#copies) copy.isProtected ||= sameBuild(copy, build)
        this.#faults = new Faults()
    }
  }

  /**
   * Exception: Starling spares a registry that limits or refuses it. It promptly requests a build again only while that is new, and after
   * a refusal only if its repository has a public build. Otherwise the next pull that the registry serves, or a later check, finds it public.
   */
  #isRequestedAgain({ hiddenBy, ...build }: Copy): boolean {
    if (hiddenBy.size === 0) return true
    if (Date.now() - (this.#firstPullMs.get(keyOf(build)) ?? 0) >= newMs) return false
    const wasRefused = hiddenBy.values().some((state) => withdrawals[state] === 'refused')
    return !wasRefused || this.#copies.some((one) => one.isProtected && one.repository === build.repository)
  }

  #currentImports(): Build[] {
    return this.#imported.filter((one) => this.importOf(one) === one.build)
  }

  /** A node may request a public build at any time, and adopt the registry's current response. */
  #mayNotice(build: Build): void {
    const servesAnonymously = ['up', 'quota', 'account-limit', 'slow'].includes(this.state)
    const standing = withdrawals[this.state] ?? (servesAnonymously ? 'public' : undefined)
    const known = this.#faults.standings.get(keyOf(build)) ?? ['public']
    if (standing !== undefined && !known.includes(standing))
      this.#faults.standings.set(keyOf(build), [...known, standing])
  }
}
