// The contract, without any of Starling's code: a pull that succeeds on the control node gets the same image in the cluster, unless
// Starling's import defines its tag. A pull that fails there succeeds only for a public or imported image, and gets the newest build.

import { HeldTags, keepers, sameTag } from './held-tags.ts'
import {
  type Build,
  builds,
  type Endpoints,
  type Pull,
  type RegistryState,
  type Step,
  type Tag,
} from './steps.ts'

/** `unavailable`: an import, or a public image that the cluster holds, has failed because the registry does not serve it. */
export type Violation =
  'failed-pull' | 'wrong-image' | 'leak' | 'unavailable' | 'wrong-error' | 'costly-failure'

/** The build that a pull has returned, or undefined if it has failed. */
export type Outcome = number | undefined

export interface Observed {
  readonly control: Outcome
  /** The registry's response to the control's HEAD. It differs from `control` if only the download fails. */
  readonly resolved: Outcome
  /** `starling images` showed `OFFLINE yes` for the name before the pull. */
  readonly isOffline: boolean
}

interface Copy extends Build {
  readonly node: number
  /** The registry itself has served it anonymously, and neither an import nor other endpoints have interfered since. */
  isProtected: boolean
}

export const isLoaded = (build: Outcome) => build === builds.hotfix || build === builds.preloaded
const isPublic = ({ repository, build }: Build) =>
  repository.startsWith('open/') && build !== builds.restricted
const sameBuild = (a: Build, b: Build) => a.repository === b.repository && a.build === b.build

export class Oracle {
  readonly #wasRefused: (build: Build) => boolean
  readonly #pushed: (Tag & Build)[] = []
  #imported: (Tag & Build)[] = []
  /** Every name of a completed import, because nodes may keep it as an ordinary image. */
  readonly #everImported: (Tag & Build)[] = []
  readonly #tags = new HeldTags()
  readonly #runs: (Build & Pick<Pull, 'namespace'>)[] = []
  /** `NAMESPACE REPOSITORY` */
  readonly #suspended = new Set<string>()
  /** A node has pulled a build from there that the registry may refuse, so other tools' imports need not be public. */
  readonly #privateRepositories = new Set<string>()
  #copies: Copy[] = []
  #endpoints: Endpoints = 'registry'
  #state: RegistryState = 'up'

  /** @param wasRefused whether the registry's log shows that it has refused a build to Starling */
  constructor(wasRefused: (build: Build) => boolean) {
    this.#wasRefused = wasRefused
  }

  /** May a pull that fails on the control node get this build? */
  isOpen(build: Build): boolean {
    if (this.isImported(build) || isLoaded(build.build)) return true
    // Without any endpoint, the operator has declared an air gap.
    if (this.#endpoints === 'none' && !this.#wasRefused(build)) return true
    if (isPublic(build)) return true
    return this.#endpoints === 'cache' && this.#pushed.some((one) => sameBuild(one, build))
  }

  isImported(build: Build): boolean {
    return this.#imported.some((one) => sameBuild(one, build))
  }

  /** The builds that any pod must get, whatever the registry responds. */
  promised(): Build[] {
    const current = this.#imported.filter(
      (one) => this.#imported.findLast((other) => sameTag(one, other)) === one,
    )
    return [...current, ...this.#copies.filter(({ isProtected }) => isProtected)]
  }

  /** Omits the tags of the plugin's imports, whose copies the cluster places by itself. */
  heldTags() {
    return this.#tags.all().filter(({ name }) => !this.#imported.some((one) => sameTag(one, name)))
  }

  judge(pull: Pull, { control, resolved, isOffline }: Observed, cluster: Outcome): Violation | undefined {
    const imported = 'tag' in pull ? this.#importOf(pull) : undefined
    const newest = imported ?? ('tag' in pull ? this.#tags.newest(pull) : pull.build)
    const isOpen = newest !== undefined && this.isOpen({ repository: pull.repository, build: newest })
    const own = isOpen ? undefined : this.#ownBuild(pull)
    const [held, isOwn] = [own ?? newest, own !== undefined]
    if (cluster === undefined) {
      if (control !== undefined) return 'failed-pull'
      // Containerd keeps the digest that it has resolved, so only a retry can get another build.
      if (resolved !== undefined && pull.isAbandoned) return undefined
      // The pods have the policy `Always`, so they never get a build that the registry has replaced.
      if (resolved !== undefined && resolved !== held && imported === undefined) return undefined
      const isPromised = this.promised().some(
        (one) => one.repository === pull.repository && one.build === held,
      )
      const isShared = isLoaded(held) && !this.#privateRepositories.has(pull.repository)
      return isOffline || isOwn || isPromised || isShared ? 'unavailable' : undefined
    }
    if (cluster === (imported ?? resolved)) return undefined
    if (resolved !== undefined || cluster !== held) return 'wrong-image'
    return isOwn || this.isOpen({ repository: pull.repository, build: cluster }) ? undefined : 'leak'
  }

  /** A registry's refusal of a held name suspends the namespace's records in the repository, and a pull that it accepts restores them. */
  attempted(pull: Pull, { resolved }: Observed, cluster: Outcome): void {
    const key = `${pull.namespace} ${pull.repository}`
    if (resolved !== undefined && cluster !== undefined) this.#suspended.delete(key)
    if (resolved !== undefined || cluster !== undefined) return
    const ofRepository = ({ repository }: Pick<Build, 'repository'>) => repository === pull.repository
    const isHeld =
      'tag' in pull
        ? this.#tags.newest(pull) !== undefined
        : this.#copies.some((copy) => sameBuild(copy, pull))
    const hasRecord = this.#runs.some((run) => run.namespace === pull.namespace && ofRepository(run))
    if (isHeld && hasRecord && ['up', 'quota', 'broken-tokens', 'forbidden'].includes(this.#state))
      this.#suspended.add(key)
  }

  /** A pull while Starling was stopped. */
  bypassed(node: number, tag: Tag, build: number): void {
    if (this.#tags.on(node, tag) !== build) this.#tags.set(node, tag, build, 'registry')
  }

  pulled(pull: Pull, { control, resolved }: Observed, build: number, wasSeenByStarling: boolean): void {
    const { node, repository } = pull
    // A pull that stores nothing leaves no trace of the registry's response to containerd.
    if ('tag' in pull && (wasSeenByStarling || this.#tags.on(node, pull) !== build))
      this.#tags.set(node, pull, build, build === resolved ? 'registry' : 'peer')
    if (control === build && !isPublic({ repository, build })) this.#privateRepositories.add(repository)
    const isServed = control === build && this.#endpoints === 'registry' && this.#state === 'up'
    const wasImported = this.#everImported.some((one) => one.repository === repository)
    this.#copies.push({
      node,
      repository,
      build,
      isProtected: isServed && !wasImported && isPublic({ repository, build }),
    })
  }

  /** A container has used the last pull. That prolongs the build's life, and opens it only to the pod's namespace. */
  ran(pull: Pull, build: number): void {
    if (pull.namespace !== undefined) this.#runs.push({ ...pull, build })
    if ('tag' in pull) this.#tags.keep(pull)
    this.#copies.push(...this.#copies.slice(-1).map((copy) => ({ ...copy, node: keepers })))
  }

  kept(): Build[] {
    return this.#copies.filter(({ node }) => node === keepers)
  }

  apply(step: Step): void {
    if (step.type === 'load') {
      const isHotfix = step.by === 'ctr'
      this.#tags.set(
        step.node,
        step,
        isHotfix ? builds.hotfix : builds.preloaded,
        isHotfix ? 'hotfix' : 'preload',
      )
    }
    if (step.type === 'unload') this.#tags.delete((name) => name.node === step.node && sameTag(name, step))
    if (step.type === 'remove') this.#tags.delete((name) => sameTag(name, step))
    if (step.type === 'evict') this.#tags.delete((name) => name.node === step.node && sameBuild(name, step))
    if (step.type === 'push') this.#pushed.push(step)
    if (step.type === 'registry') this.#state = step.state
    if (step.type === 'endpoints') this.#endpoints = step.endpoints
    if (step.type === 'remove') this.#imported = this.#imported.filter((one) => !sameTag(one, step))
    if (step.type === 'evict')
      this.#copies = this.#copies.filter((copy) => copy.node !== step.node || !sameBuild(copy, step))
    const isImport = step.type === 'import' && step.outcome === 'completed'
    if (isImport) for (const list of [this.#imported, this.#everImported]) list.push(step)
    for (const copy of this.#copies)
      if (step.type === 'endpoints' || (isImport && copy.repository === step.repository))
        copy.isProtected = false
  }

  /** The newest build that the pod's namespace has run under that name. A registry that responds still decides. */
  #ownBuild(pull: Pull): Outcome {
    if (!['failing', 'unreachable', 'maintenance'].includes(this.#state)) return undefined
    if (this.#suspended.has(`${pull.namespace} ${pull.repository}`)) return undefined
    const builds = this.#runs.flatMap((run) =>
      run.namespace === pull.namespace && run.repository === pull.repository ? run.build : [],
    )
    return 'tag' in pull ? this.#tags.newestAmong(pull, builds) : builds.find((build) => build === pull.build)
  }

  #importOf(tag: Tag): Outcome {
    return this.#imported.findLast((one) => sameTag(one, tag))?.build
  }
}
