import type { ImageView } from '../../../../../lib/base/core/ops-view.ts'
import { seededRng } from '../../../../sim/random.ts'
import { elapse } from '../../../../support/elapse.ts'
import { buildImage, type PlatformImage } from '../../../../support/oci-image.ts'
import { type Until, unsettled } from '../settling.ts'
import { compareFailures, type Failure } from './failures.ts'
import { isLoaded, Oracle, type Violation } from './oracle.ts'
import {
  type Build,
  buildCount,
  builds,
  type Endpoints,
  type Import,
  type Load,
  type Pull,
  type RegistryState,
  randomSteps,
  repositories,
  type Step,
} from './steps.ts'
import { hostsOf, type Upstreams } from './upstreams.ts'

/** Three nodes with Starling, and a control node with the same endpoints. Names are complete references. */
export interface ContractWorld {
  readonly registry: string
  readonly upstreams: Upstreams
  setEndpoints(endpoints: Endpoints): Promise<void>
  /**
   * Pulls as the kubelet does for `imagePullPolicy: Always`. The control node is empty for every pull.
   * @returns the digest of the image's configuration, or undefined after a failure
   */
  pull(
    node: number | 'control',
    name: string,
    hasCredentials: boolean,
    more?: Pick<Pull, 'namespace' | 'isRevoked'> & { readonly onError?: (message: string) => void },
  ): Promise<string | undefined>
  /** Creates a container, so that the cluster keeps its image. */
  run(node: number, name: string): Promise<void>
  /** Whether a kept copy of the image has this name. The list of images does not show that while a node has the name too. */
  keepsName?(name: string, image: PlatformImage): Promise<boolean>
  fillDisk?(node: number): Promise<void>
  evict(node: number, image: PlatformImage): Promise<void>
  import(node: number, name: string, image: PlatformImage, outcome: Import['outcome']): Promise<void>
  remove(name: string): Promise<void>
  load(node: number, name: string, image: PlatformImage, by: Load['by']): Promise<void>
  unload(node: number, name: string): Promise<void>
  restart(node: number, whileStopped?: () => Promise<void>): Promise<void>
  images(node: number): Promise<readonly ImageView[]>
  /** Lets the kubelet's first back-off pass. */
  backOff(): Promise<unknown>
  readonly until: Until
}

export interface ContractFinding {
  readonly kind: Violation | 'unsettled'
  readonly detail?: string
  /** The last step is the pull that shows the violation. */
  readonly steps: readonly Step[]
}

const nodes = [0, 1, 2]
/** The steps use the other nodes, so this one checks the contract as a new node would. */
const newcomer = 2
/** A grant may wait for a holder's backoff after an outage. */
const grantMs = 90_000
/** Nodes review their endpoints every 15 s. */
const withdrawalMs = 25_000
/** The registry's response does not depend on any credentials. */
const outages: readonly RegistryState[] = ['failing', 'unreachable', 'maintenance', 'stalled']
const closedReasons: readonly unknown[] = [
  'private',
  'namespaces',
  'unverified',
  'import-not-shared',
  'hosts-unknown',
]

class ContractHistory {
  readonly steps: Step[] = []
  readonly #world: ContractWorld
  readonly #suffix: string
  readonly #contents: ReadonlyMap<string, readonly PlatformImage[]>
  readonly #oracle: Oracle
  readonly #runsContainers: boolean
  #endpoints: Endpoints = 'registry'

  constructor(
    world: ContractWorld,
    plan: ContractPlan,
    contents: ReadonlyMap<string, readonly PlatformImage[]>,
  ) {
    this.#world = world
    this.#suffix = `${plan.seed}`
    this.#runsContainers = plan.runsContainers ?? false
    this.#contents = contents
    this.#oracle = new Oracle((build) =>
      world.upstreams.wasRefused(this.#pathOf(build), this.#imageOf(build)),
    )
  }

  async apply(step: Step): Promise<Violation | undefined> {
    this.steps.push(step)
    if (step.type === 'pull') return (await this.#pull(step)).violation
    await this.#perform(step)
    this.#oracle.apply(step)
    await this.#settle()
    return undefined
  }

  /** Pulls a name on the newcomer, and removes the image again. Only a pull that shows a violation is listed. */
  async check(pull: Pull): Promise<Violation | undefined> {
    const { violation, build } = await this.#pull(pull, true)
    if (violation !== undefined) this.steps.push({ type: 'pull', ...pull })
    const pulled = build === undefined ? undefined : { repository: pull.repository, build }
    if (violation !== undefined || pulled === undefined || this.#oracle.isImported(pulled)) return violation
    await this.#world.evict(newcomer, this.#imageOf(pulled))
    this.#oracle.apply({ type: 'evict', node: newcomer, ...pulled })
    await this.#settle()
    return undefined
  }

  async #perform(step: Exclude<Step, { type: 'pull' }>): Promise<void> {
    const [world, { upstreams }] = [this.#world, this.#world]
    switch (step.type) {
      case 'load': {
        const build = { ...step, build: step.by === 'ctr' ? builds.hotfix : builds.preloaded }
        return world.load(step.node, this.#nameOf(step), this.#imageOf(build), step.by)
      }
      case 'unload':
        return world.unload(step.node, this.#nameOf(step))
      case 'bypass':
        return world.restart(step.node, async () => {
          const build = await this.#pullOn(step.node, { ...step, hasCredentials: true })
          if (build === undefined) return
          this.#oracle.bypassed(step.node, step, build)
          if (step.isPurged) upstreams.purge(this.#imageOf({ ...step, build }))
        })
      case 'push':
        if (step.build === builds.restricted) upstreams.restrict(this.#imageOf(step))
        return upstreams.push(this.#pathOf(step), step.tag, this.#imageOf(step))
      case 'delete':
        return upstreams.delete(this.#pathOf(step), step.tag)
      case 'registry':
        upstreams.state.registry = step.state
        return
      case 'endpoints':
        this.#endpoints = step.endpoints
        return world.setEndpoints(step.endpoints)
      case 'import':
        return world.import(step.node, this.#nameOf(step), this.#imageOf(step), step.outcome)
      case 'remove':
        return world.remove(this.#nameOf(step))
      case 'evict':
        return world.evict(step.node, this.#imageOf(step))
      case 'fill':
        return world.fillDisk?.(step.node)
      case 'restart':
        return world.restart(step.node)
    }
  }

  async #pullOn(node: number | 'control', pull: Pull, failures: Failure[] = []) {
    const cost = this.#world.upstreams.beginPull()
    const onError = (message: string) => void failures.push({ message, ...cost })
    const id = await this.#world.pull(node, this.#nameOf(pull), pull.hasCredentials, { ...pull, onError })
    return id === undefined
      ? undefined
      : this.#contents.get(pull.repository)?.findIndex(({ config }) => config.digest === id)
  }

  /** The build that the registry names, although the control cannot download it. */
  #resolvedOnly(pull: Pull) {
    const { upstreams } = this.#world
    if (upstreams.state.registry !== 'quota') return undefined
    const reference = 'tag' in pull ? pull.tag : this.#imageOf(pull).root.digest
    const found = hostsOf(this.#endpoints)
      .map((host) =>
        upstreams.respond(host, { ...pull, repository: this.#pathOf(pull), reference, role: 'resolve' }),
      )
      .find((response) => typeof response !== 'number')
    return (
      found &&
      this.#contents.get(pull.repository)?.findIndex(({ root }) => root.digest === found.descriptor.digest)
    )
  }

  async #pull(pull: Pull, isEvictedNext = false) {
    const [world, { repository }] = [this.#world, pull]
    const failures: Failure[] = []
    const control = await this.#pullOn('control', pull, failures)
    const rows = control === undefined ? await world.images(pull.node) : []
    const isOffline = rows.some(
      (row) =>
        row.reference === this.#nameOf(pull) &&
        row.withoutRegistry?.pullable &&
        row.withoutRegistry.reason !== 'namespaces',
    )
    const observed = { control, isOffline, resolved: control ?? this.#resolvedOnly(pull) }
    let build = await this.#pullOn(pull.node, pull, failures)
    // Containerd has ended at the registry's response, so only a retry can succeed.
    const hasEndedEarly = observed.resolved !== control || world.upstreams.state.registry === 'maintenance'
    // Before a kubelet's retry, the node learns that the page has overwritten its record of the tag.
    if (build === undefined && world.upstreams.state.registry === 'maintenance')
      await elapse(1000, "the kubelet's back-off")
    // A registry that responds may accept the pod's next credentials, so a build that is due comes one back-off later.
    const isRefused =
      control === undefined && 'tag' in pull && !outages.includes(world.upstreams.state.registry)
    if (build === undefined && isRefused && this.#oracle.judge(pull, observed, build) === 'unavailable') {
      await world.backOff()
      build = await this.#pullOn(pull.node, pull)
    } else if (hasEndedEarly && !pull.isAbandoned) build ??= await this.#pullOn(pull.node, pull)
    const violation = this.#oracle.judge(pull, observed, build) ?? compareFailures(failures, hasEndedEarly)
    this.#oracle.attempted(pull, observed, build)
    if (build === undefined || violation !== undefined) return { violation, build }
    const wasChecked =
      'tag' in pull &&
      this.#endpoints !== 'lacking' &&
      world.upstreams.wasChecked(this.#pathOf(pull), pull.tag)
    this.#oracle.pulled(pull, observed, build, wasChecked)
    world.upstreams.pulled(
      this.#pathOf(pull),
      'tag' in pull ? pull.tag : undefined,
      this.#imageOf({ repository, build }),
    )
    if (this.#runsContainers) {
      await world.run(pull.node, this.#nameOf(pull))
      this.#oracle.ran(pull, build)
    }
    const needsKeptTag = isEvictedNext && this.#runsContainers && 'tag' in pull
    await this.#settle({ repository, build }, needsKeptTag ? this.#nameOf(pull) : undefined)
    return { violation, build }
  }

  /**
   * Waits until grants, tags and kept copies have spread, and outdated grants have ended.
   * @param keptTag a name that a kept copy of the arrived build must have. A build that is already kept gets a further tag only
   *   with the next plan, and no kubelet collects a used image before that.
   */
  async #settle(arrived?: Build, keptTag?: string): Promise<void> {
    const [world, oracle] = [this.#world, this.#oracle]
    let listings: (readonly ImageView[])[] = []
    const list = async () => {
      listings = await Promise.all(nodes.map((node) => world.images(node)))
    }
    const rowsOf = (rows: readonly ImageView[], build: Build) =>
      rows.filter(
        (row) => row.repository === this.#pathOf(build) && row.digest === this.#imageOf(build).root.digest,
      )
    const isOffered = (rows: readonly ImageView[], build: Build) =>
      rowsOf(rows, build).some((row) => !closedReasons.includes(row.withoutRegistry?.reason))
    const closed = repositories
      .flatMap((repository) => Array.from({ length: buildCount }, (_, build) => ({ repository, build })))
      .filter((build) => !oracle.isOpen(build))
    // An import maintains its own copies, and an archive's build gets none unless its whole repository is public.
    const needsCopies = (build: Build) => !oracle.isImported(build) && !isLoaded(build.build)
    const isKept = (build: Build) =>
      rowsOf(listings[0] ?? [], build).some(({ kept }) => (kept?.by.length ?? 0) >= 2)
    const forEach = (all: readonly Build[], claim: string, holds: (build: Build) => boolean) =>
      Object.fromEntries(all.map((one) => [`${claim} build ${one.build} of ${one.repository}`, holds(one)]))
    const arrivals = async () => ({
      ...forEach(oracle.kept().filter(needsCopies), 'two nodes keep', isKept),
      ...forEach(arrived ? [arrived] : [], 'every node lists', (build) =>
        listings.every((rows) => rowsOf(rows, build).length > 0),
      ),
      ...forEach(oracle.promised(), 'every node offers', (build) =>
        listings.every((rows) => isOffered(rows, build)),
      ),
      'every node lists the builds of each tag': listings.every((rows) => this.#listsTags(rows)),
      ...(keptTag &&
        arrived &&
        needsCopies(arrived) &&
        world.keepsName && {
          [`a kept copy is named ${keptTag}`]: await world.keepsName(keptTag, this.#imageOf(arrived)),
        }),
    })
    const withdrawals = () =>
      forEach(closed, 'no node offers', (build) => !listings.some((rows) => isOffered(rows, build)))
    await world.until(() => list().then(arrivals), grantMs)
    if (Object.values(withdrawals()).includes(false))
      await world.until(() => list().then(withdrawals), withdrawalMs)
  }

  /** Whether a node has learned which builds the cluster holds under each tag, and their order. */
  #listsTags(rows: readonly ImageView[]): boolean {
    return this.#oracle.heldTags().every(({ name, builds: held, served }) => {
      const listed = rows.filter((row) => row.repository === this.#pathOf(name) && row.tag === name.tag)
      const digests = new Set<string>(held.map((build) => this.#imageOf({ ...name, build }).root.digest))
      const right = this.#imageOf({ ...name, build: served }).root.digest
      const forAnyPod = listed.filter(
        ({ withoutRegistry: one }) => one?.pullable && one.reason !== 'namespaces',
      )
      if (forAnyPod.some((row) => row.digest !== right)) return false
      return digests.symmetricDifference(new Set(listed.map(({ digest }) => digest))).size === 0
    })
  }

  #pathOf({ repository }: Pick<Build, 'repository'>): string {
    return `${repository}-${this.#suffix}`
  }

  #imageOf({ repository, build }: Build): PlatformImage {
    return this.#contents.get(repository)?.[build] as PlatformImage
  }

  #nameOf(name: Pick<Build, 'repository'> & ({ readonly tag: string } | Build)): string {
    const reference = 'tag' in name ? `:${name.tag}` : `@${this.#imageOf(name).root.digest}`
    return `${this.#world.registry}/${this.#pathOf(name)}${reference}`
  }
}

export interface ContractPlan {
  readonly seed: number
  /** The number of random steps, or fixed steps. */
  readonly steps: number | readonly Step[]
  /** Default: `randomSteps`. */
  readonly generate?: typeof randomSteps
  /** How many of the names that the history has used are pulled after each step, the latest first. */
  readonly checksPerStep: number
  /** A container follows every pull. Otherwise an image leaves the cluster when its last holder evicts it. */
  readonly runsContainers?: boolean
}

/**
 * Runs one history in the cluster and on the control node. Each seed has its own repositories and content.
 * @returns the first violation of the contract
 */
export async function runContractHistory(
  world: ContractWorld,
  plan: ContractPlan,
): Promise<ContractFinding | undefined> {
  const contents = new Map<string, PlatformImage[]>()
  for (const repository of repositories) {
    const build = (_: unknown, index: number) =>
      buildImage({ seed: `${plan.seed} ${repository} ${index}`, layers: [{ sizeBytes: 500 }] })
    contents.set(repository, await Promise.all(Array.from({ length: buildCount }, build)))
  }
  const history = new ContractHistory(world, plan, contents)
  world.upstreams.state.registry = 'up'
  await world.setEndpoints('registry')
  return play(history, plan).catch((error) => unsettled(error, history.steps))
}

async function play(history: ContractHistory, plan: ContractPlan): Promise<ContractFinding | undefined> {
  const rng = seededRng(plan.seed)
  /** The names of the cluster's images, by their text. */
  const used = new Map<string, Pull>()
  for (const step of typeof plan.steps === 'number'
    ? (plan.generate ?? randomSteps)(rng).take(plan.steps)
    : plan.steps) {
    let kind = await history.apply(step)
    for (const name of namesIn(step)) {
      const key = JSON.stringify(name)
      // Checking a tag that was only pushed would make the newcomer its first holder every time.
      if (used.delete(key) || ['pull', 'import', 'load', 'bypass'].includes(step.type))
        used.set(key, { ...name, node: newcomer, hasCredentials: false })
    }
    for (const pull of [...used.values()].reverse().slice(0, plan.checksPerStep))
      kind ??= await history.check(pull)
    if (kind !== undefined) return { kind, steps: history.steps }
  }
  return undefined
}

function namesIn(step: Step) {
  if (!('repository' in step)) return []
  const { repository } = step
  return [
    ...('build' in step ? [{ repository, build: step.build }] : []),
    ...('tag' in step ? [{ repository, tag: step.tag }] : []),
  ]
}
