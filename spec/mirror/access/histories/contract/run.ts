import type { ImageView } from '../../../../../lib/base/core/ops-view.ts'
import type { Rng } from '../../../../../lib/base/core/ports.ts'
import { seededRng } from '../../../../sim/random.ts'
import { unsettled } from '../settling.ts'
import { Facts, type Outcome } from './facts.ts'
import { HistoryImages } from './images.ts'
import type { Observed, Violation } from './oracle.ts'
import { Pulls } from './pulls.ts'
import {
  type Build,
  buildCount,
  builds,
  type Installation,
  outages,
  type Pull,
  randomSteps,
  repositories,
  type Step,
} from './steps.ts'
import type { ContractWorld } from './world.ts'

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
const healthyMs = 60_000
const closedReasons: readonly unknown[] = [
  'private',
  'blocked',
  'namespaces',
  'manifest-unserved',
  'older-build',
  'unverified',
  'import-not-shared',
  'hosts-unknown',
]

class ContractHistory {
  readonly steps: Step[] = []
  readonly pulls: Pulls
  readonly #world: ContractWorld
  readonly #images: HistoryImages
  readonly #facts: Facts
  readonly #runsContainers: boolean

  constructor(world: ContractWorld, plan: ContractPlan, images: HistoryImages) {
    this.#world = world
    this.#images = images
    this.#runsContainers = plan.runsContainers ?? false
    this.#facts = new Facts(world.installation, (build) =>
      world.upstreams.wasRefused(images.pathOf(build), images.imageOf(build)),
    )
    this.pulls = new Pulls(world, images, this.#facts)
  }

  async apply(step: Step): Promise<Violation | undefined> {
    this.steps.push(step)
    if (step.type === 'pull') return (await this.#pull(step)).violation
    const beginsOutage =
      step.type === 'registry' && this.#facts.state === 'up' && outages.includes(step.state)
    this.pulls.forecasts = beginsOutage
      ? await Promise.all(nodes.map((node) => this.#world.images(node)))
      : []
    await this.#perform(step)
    this.#facts.apply(step)
    // A recovery gets no more time than its minute.
    await this.#settle(undefined, undefined, step.type === 'recover' ? 1000 : grantMs)
    return undefined
  }

  /** Pulls a name on the newcomer, and removes the image again. Only a pull that shows a violation is listed. */
  async check(pull: Pull): Promise<Violation | undefined> {
    const { violation, build } = await this.#pull(pull, true)
    if (violation !== undefined) this.steps.push({ type: 'pull', ...pull })
    const pulled = build === undefined ? undefined : { repository: pull.repository, build }
    if (violation !== undefined || pulled === undefined || this.#facts.isImported(pulled)) return violation
    await this.#world.evict(newcomer, this.#images.imageOf(pulled))
    this.#facts.apply({ type: 'evict', node: newcomer, ...pulled })
    await this.#settle()
    return undefined
  }

  async #perform(step: Exclude<Step, { type: 'pull' }>): Promise<void> {
    const [world, { upstreams }] = [this.#world, this.#world]
    switch (step.type) {
      case 'load': {
        const build = { ...step, build: step.by === 'ctr' ? builds.hotfix : builds.preloaded }
        return world.load(step.node, this.#images.nameOf(step), this.#images.imageOf(build), step.by)
      }
      case 'unload':
        return world.unload(step.node, this.#images.nameOf(step))
      case 'bypass':
        return world.restart(step.node, async () => {
          const build = await this.pulls.round(step.node, { ...step, hasCredentials: true })
          if (build === undefined) return
          this.#facts.bypassed(step.node, step, build)
          if (step.isPurged) upstreams.purge(this.#images.imageOf({ ...step, build }))
        })
      case 'push':
        if (step.build === builds.restricted) upstreams.restrict(this.#images.imageOf(step))
        return upstreams.push(this.#images.pathOf(step), step.tag, this.#images.imageOf(step))
      case 'delete':
        return upstreams.delete(this.#images.pathOf(step), step.tag)
      case 'registry':
        upstreams.state.registry = step.state
        return
      case 'recover':
        upstreams.state.registry = 'up'
        return world.pass(healthyMs)
      case 'wait':
        return world.pass(step.seconds * 1000)
      case 'recreate':
        return world.kubelet?.recreate(step.namespace)
      case 'declare':
        return world.declare(step.isDown)
      case 'endpoints':
        return world.setEndpoints(step.endpoints)
      case 'import':
        return world.import(step.node, this.#images.nameOf(step), this.#images.imageOf(step), step.outcome)
      case 'remove':
        return world.remove(this.#images.nameOf(step))
      case 'evict':
        return world.evict(step.node, this.#images.imageOf(step))
      case 'fill':
        return world.fillDisk?.(step.node)
      case 'restart':
        return world.restart(step.node)
    }
  }

  async #pull(
    pull: Pull,
    isEvictedNext = false,
  ): Promise<{ violation?: Violation | undefined; build: Outcome }> {
    const [world, { node, repository }] = [this.#world, pull]
    this.pulls.showPod(pull)
    using _pod = { [Symbol.dispose]: () => world.kubelet?.setPod(node, undefined) }
    const present =
      pull.policy === 'IfNotPresent' ? world.kubelet?.present(node, this.#images.nameOf(pull)) : undefined
    let build = present === undefined ? undefined : this.#images.buildOf(pull, present)
    if (build === undefined) {
      const { observed, result, violation } = await this.pulls.attempt(pull)
      build = result.build
      if (build === undefined || violation !== undefined) return { violation, build }
      this.#pulled(pull, build, observed)
    }
    if (this.#runsContainers && !pull.isUnused) {
      await world.run(node, this.#images.nameOf(pull))
      this.#facts.ran(pull, build)
    }
    const needsKeptTag = isEvictedNext && this.#runsContainers && 'tag' in pull
    await this.#settle({ repository, build }, needsKeptTag ? this.#images.nameOf(pull) : undefined)
    return { build }
  }

  #pulled(pull: Pull, build: number, { resolved }: Observed): void {
    const [world, { repository }] = [this.#world, pull]
    this.#facts.pulled(pull, build, build === resolved ? 'registry' : 'peer')
    world.upstreams.pulled(
      this.#images.pathOf(pull),
      'tag' in pull ? pull.tag : undefined,
      this.#images.imageOf({ repository, build }),
    )
  }

  /**
   * Waits until grants, tags and kept copies have spread, and outdated grants have ended.
   * @param keptTag a name that a kept copy of the arrived build must have. A build that is already kept gets a further tag only
   *   with the next plan, and no kubelet collects a used image before that.
   */
  async #settle(arrived?: Build, keptTag?: string, withinMs = grantMs): Promise<void> {
    const [world, facts] = [this.#world, this.#facts]
    let listings: (readonly ImageView[])[] = []
    const list = async () => {
      listings = await Promise.all(nodes.map((node) => world.images(node)))
    }
    const rowsOf = (rows: readonly ImageView[], build: Build) =>
      rows.filter(
        (row) =>
          row.repository === this.#images.pathOf(build) &&
          row.digest === this.#images.imageOf(build).root.digest,
      )
    const isOffered = (rows: readonly ImageView[], build: Build) =>
      rowsOf(rows, build).some((row) => !closedReasons.includes(row.withoutRegistry?.reason))
    const closed = repositories
      .flatMap((repository) => Array.from({ length: buildCount }, (_, build) => ({ repository, build })))
      .filter((build) => facts.audience !== 'all' && !facts.standings(build).includes('public'))
    // An import maintains its own copies.
    const needsCopies = (build: Build) => !facts.isImported(build)
    const isKept = (build: Build) =>
      rowsOf(listings[0] ?? [], build).some(({ kept }) => (kept?.by.length ?? 0) >= 2)
    const forEach = (all: readonly Build[], claim: string, holds: (build: Build) => boolean) =>
      Object.fromEntries(all.map((one) => [`${claim} build ${one.build} of ${one.repository}`, holds(one)]))
    const arrivals = async () => ({
      ...forEach(facts.kept().filter(needsCopies), 'two nodes keep', isKept),
      ...forEach(arrived ? [arrived] : [], 'every node lists', (build) =>
        listings.every((rows) => rowsOf(rows, build).length > 0),
      ),
      ...forEach(facts.promised(), 'every node offers', (build) =>
        listings.every((rows) => isOffered(rows, build)),
      ),
      'every node lists the builds of each tag': listings.every((rows) => this.#listsTags(rows)),
      ...(keptTag &&
        arrived &&
        needsCopies(arrived) &&
        world.keepsName && {
          [`a kept copy is named ${keptTag}`]: await world.keepsName(keptTag, this.#images.imageOf(arrived)),
        }),
    })
    // A closed build is listed as disputed if a public one has replaced it.
    const undisputed = (rows: readonly ImageView[]) =>
      rows.filter((row) => row.withoutRegistry?.reason !== 'tag-disputed')
    const withdrawals = () =>
      forEach(
        closed,
        'no node offers',
        (build) => !listings.some((rows) => isOffered(undisputed(rows), build)),
      )
    await world.until(() => list().then(arrivals), withinMs)
    if (Object.values(withdrawals()).includes(false))
      await world.until(() => list().then(withdrawals), withdrawalMs)
  }

  /** Whether a node has learned which builds the cluster holds under each tag, and their order. */
  #listsTags(rows: readonly ImageView[]): boolean {
    return this.#facts.heldTags().every(({ name, builds: held, served }) => {
      const listed = rows.filter(
        (row) => row.repository === this.#images.pathOf(name) && row.tag === name.tag,
      )
      const digests = new Set<string>(
        held.map((build) => this.#images.imageOf({ ...name, build }).root.digest),
      )
      const right = this.#images.imageOf({ ...name, build: served }).root.digest
      const forAnyPod = listed.filter(
        ({ withoutRegistry: one }) => one?.pullable && one.reason !== 'namespaces',
      )
      if (forAnyPod.some((row) => row.digest !== right)) return false
      return digests.symmetricDifference(new Set(listed.map(({ digest }) => digest))).size === 0
    })
  }
}

export interface ContractPlan {
  readonly seed: number
  /** The number of random steps, or fixed steps. */
  readonly steps: number | readonly Step[]
  /** Default: `randomSteps`. */
  readonly generate?: (rng: Rng, installation: Installation) => Generator<Step>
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
  const history = new ContractHistory(world, plan, await HistoryImages.build(world.registry, plan.seed))
  world.upstreams.state.registry = 'up'
  await world.setEndpoints('registry')
  return play(history, plan, world.installation).catch((error) => unsettled(error, history.steps))
}

async function play(
  history: ContractHistory,
  plan: ContractPlan,
  installation: Installation,
): Promise<ContractFinding | undefined> {
  const rng = seededRng(plan.seed)
  /** The names of the cluster's images, by their text. */
  const used = new Map<string, Pull>()
  for (const step of typeof plan.steps === 'number'
    ? (plan.generate ?? randomSteps)(rng, installation).take(plan.steps)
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
    if (kind !== undefined) return { kind, detail: history.pulls.detail, steps: history.steps }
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
