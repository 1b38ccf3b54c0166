import type { RegistrySummary } from '../../../../lib/base/core/cluster.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import type { ImageView } from '../../../../lib/base/core/ops-view.ts'
import { headerOf } from '../../../adapters/hosts-toml/k3s-model.ts'
import { seededRng } from '../../../sim/random.ts'
import type { TestImage } from '../../../support/oci-image.ts'
import { buildContents, type Content, type ForgedImage, forgedImage } from './contents.ts'
import {
  type Copy,
  type Credentials,
  defaultVariant,
  type Forgery,
  homeOf,
  images,
  type Mode,
  Model,
  type Name,
  privatePrefixes,
  type RegistryState,
  registryOf,
  type Variant,
} from './model.ts'
import { type Until, unsettled } from './settling.ts'
import { nodeCount, randomSteps, type Step } from './steps.ts'

/** A name of the model, as the registry and the nodes see it. */
export interface Target<T = Content> {
  readonly registry: string
  readonly repository: string
  readonly tag: string
  readonly content: T
}

export const byTag = ({ registry, repository, tag }: Target) => `${registry}/${repository}:${tag}`
export const byDigest = ({ registry, repository, content }: Target<TestImage>) =>
  `${registry}/${repository}@${content.root.digest}`

/** Three nodes and two registries, simulated or real. */
export interface World {
  readonly mode: Mode
  readonly registries: readonly [string, string]
  configure(variant: Variant): Promise<void>
  setInstalled(isInstalled: boolean): Promise<void>
  /** Only a virtual clock can do this. */
  passDay?(): Promise<void>
  build(node: number, target: Target): Promise<void>
  /** Labels a build's blobs, as Docker does after a push. */
  markPushed(node: number, target: Target): Promise<void>
  /** Uploads the manifest as a blob, pulls it by digest with credentials, and removes it. Resolves to whether the node got the part. */
  forge(node: number, target: Target<ForgedImage>): Promise<boolean>
  /** Like `forge`, while `leader` is downloading the part for the genuine image. Only the simulation can pause a pull there. */
  race?(node: number, target: Target<ForgedImage>, leader: number, genuine: Target): Promise<boolean>
  publish(target: Target): Promise<void>
  setRegistry(state: RegistryState): void
  /** Resolves to whether the pull has succeeded. */
  pull(node: number, target: Target, isByDigest: boolean, credentials: Credentials): Promise<boolean>
  /** Waits as the kubelet does after a failed pull. The simulation has no such attempts. */
  backOff?(): Promise<void>
  /** The digests that the registry has sent since the last pull began. */
  downloads(): readonly string[]
  import(node: number, target: Target): Promise<void>
  tag(node: number, source: Target, target: Target): Promise<void>
  /** @param isLast the node has no other name for the image */
  remove(node: number, target: Target, isLast: boolean): Promise<void>
  deleteBlob(node: number, digest: Digest): Promise<void>
  restart(node: number): Promise<void>
  /** Whether the mirror serves a blob to its containerd. */
  read(node: number, target: Target, digest: Digest): Promise<boolean>
  images(node: number): Promise<readonly ImageView[]>
  summaries(node: number): Promise<readonly RegistrySummary[]>
  readonly until: Until
}

export interface Finding {
  readonly kind: 'leak' | 'failed-pull' | 'needless-download' | 'false-prediction' | 'unsettled'
  readonly detail?: string
  /** The last step shows the fault. */
  readonly steps: readonly Step[]
}

export function settingsOf(
  mode: Mode,
  registries: readonly string[],
  base: { readonly public?: object },
  variant = defaultVariant,
) {
  const listed = registries.flatMap((registry) => privatePrefixes.map((prefix) => `${registry}/${prefix}`))
  const imports = variant.sharesImports ? undefined : { imports: false }
  return {
    ...base,
    private: mode === 'list' ? listed : mode,
    // A list stands for clusters that are older than the installer's exceptions.
    public: mode === 'credentials' && base.public ? { ...base.public, ...imports } : imports,
    'disable-default-registry-endpoint': variant.disablesDefaultEndpoint,
  }
}

/** RKE2's file for a registry with one endpoint, and the default endpoint disabled. It has no `server`. */
export function rke2Hosts(endpoint: string, mirrorTable = ''): string {
  return `${headerOf('rke2')}\n${mirrorTable}\n[host."${endpoint}"]\n  capabilities = ["pull", "resolve"]\n`
}

const nodes = [...Array(nodeCount).keys()]
/** A grant may wait for a holder's backoff after an outage. */
const settleMs = 90_000
const withdrawalMs = 5_000
/** A push is found by a poll, which slows down on a busy machine. */
const pushMs = 30_000

/** Applies steps to a world and to the model, and compares the outcomes. */
class History {
  readonly model: Model
  readonly #world: World
  readonly #seed: string
  readonly #contents: readonly Content[]
  #forgeries = 0

  constructor(world: World, seed: string, contents: readonly Content[]) {
    this.model = new Model(world.mode)
    this.#world = world
    this.#seed = seed
    this.#contents = contents
  }

  targetOf({ repository, image }: Name, registry = registryOf(image)): Target {
    return {
      registry: this.#world.registries[registry] as string,
      repository: `${repository}-${this.#seed}`,
      tag: `v${image}`,
      content: this.#contents[image] as Content,
    }
  }

  async apply(step: Step): Promise<Finding['kind'] | undefined> {
    const [world, model] = [this.#world, this.model]
    switch (step.type) {
      case 'pull':
        return this.#pull(step)
      case 'read': {
        const target = this.targetOf(step)
        const isServed = await world.read(step.node, target, target.content.parts[step.part])
        return isServed && !model.mayRead(step, step.part) ? 'leak' : undefined
      }
      case 'forge':
        if ((await world.forge(step.node, await this.#forged(step))) && !model.mayBorrow(step)) return 'leak'
        break
      case 'race': {
        const genuine = {
          node: (step.node + 1) % nodeCount,
          repository: homeOf(step.image),
          image: step.image,
        }
        const isServed = await world.race?.(
          step.node,
          await this.#forged(step),
          genuine.node,
          this.targetOf(genuine),
        )
        const kind = await this.#pull({ type: 'pull', ...genuine, credentials: 'right', isByDigest: false })
        return isServed && !model.mayBorrow(step) ? 'leak' : kind
      }
      case 'configure':
        await world.configure(step)
        model.variant = step
        break
      case 'uninstall':
      case 'install':
        model.isInstalled = step.type === 'install'
        await world.setInstalled(model.isInstalled)
        model.requestedAll()
        break
      case 'day':
        if (world.passDay === undefined) return undefined
        await world.passDay()
        model.requestedAll()
        break
      case 'build':
        await world.build(step.node, this.targetOf(step))
        model.built(step)
        break
      case 'push':
        await world.publish(this.targetOf(step))
        await world.markPushed(step.node, this.targetOf(step))
        model.pushed(step)
        return this.settle(pushMs)
      case 'registry':
        world.setRegistry(step.state)
        return void model.setState(step.state)
      case 'restart':
        await world.restart(step.node)
        break
      case 'import':
        await world.import(step.node, this.targetOf(step))
        model.imported(step)
        break
      case 'tag':
        await world.tag(step.node, this.targetOf(step), this.targetOf({ ...step, repository: step.as }))
        model.tagged(step, step.as)
        break
      case 'damage':
        await world.deleteBlob(step.node, this.targetOf(step).content.parts.top)
        model.damaged(step)
        break
      case 'remove':
        await this.remove(step)
    }
    return this.settle()
  }

  async remove(copy: Copy): Promise<void> {
    await this.#world.remove(copy.node, this.targetOf(copy), this.model.namesOn(copy).length === 1)
    this.model.removed(copy)
  }

  async #forged(forgery: Forgery): Promise<Target<ForgedImage>> {
    const target = this.targetOf(forgery, forgery.registry)
    const seed = `${this.#seed} forgery ${this.#forgeries++}`
    return { ...target, content: await forgedImage(target.content, forgery.part, seed) }
  }

  async #pull(step: Extract<Step, { type: 'pull' }>): Promise<Finding['kind'] | undefined> {
    const [world, model, target] = [this.#world, this.model, this.targetOf(step)]
    const listed = model.isInstalled ? this.#rowOf(await world.images(step.node), step) : undefined
    const isDown = model.state === 'failing' || model.state === 'unreachable'
    const isPromised = isDown && listed?.withoutRegistry?.pullable && (step.isByDigest || listed.tag !== '')
    const isAuthorized = model.isAuthorized(step, step.credentials)
    const pull = () => world.pull(step.node, target, step.isByDigest, step.credentials)
    // Another tool's import does not outrank the registry, so its tag is served only after the registry has refused all credentials.
    const mayRetry = world.backOff && !isAuthorized && !step.isByDigest && model.mustServe(step, false)
    if (!((await pull()) || (mayRetry && (await world.backOff?.().then(pull))))) {
      if (isAuthorized || model.mustServe(step, step.isByDigest)) return 'failed-pull'
      return isPromised ? 'false-prediction' : this.settle()
    }
    const isLeak = !isAuthorized && !model.mayServe(step)
    const held = model.fromPeers(step).map((part) => target.content.parts[part])
    model.pulled(step, step.isByDigest)
    if (isLeak) return 'leak'
    await this.settle()
    return held.some((layer) => world.downloads().includes(layer)) ? 'needless-download' : undefined
  }

  /** Waits until every node lists the model's names, offers those that it must serve, and has withdrawn those that it may not. */
  async settle(endsWithinMs = withdrawalMs): Promise<undefined> {
    const [world, model] = [this.#world, this.model]
    if (!model.isInstalled) return undefined
    let listings: (readonly ImageView[])[] = []
    const isOffered = (rows: readonly ImageView[], name: Name) =>
      this.#rowOf(rows, name)?.withoutRegistry?.pullable
    const isCurrent = async (node: number) => {
      const own = model.held.filter((one) => one.node === node)
      const summaries = await world.summaries(node)
      const total = (key: 'localTags' | 'localImages') =>
        summaries.reduce((sum, one) => sum + (one[key] ?? 0), 0)
      const rows = listings[node] ?? []
      const isListed = (name: Name) => {
        const row = this.#rowOf(rows, name)
        const hasTag = model.holders(name).some((one) => one.hasTag)
        const holders = nodes.filter((other) => model.namesOn({ node: other, image: name.image }).length > 0)
        if (row === undefined || (row.tag !== '') !== hasTag || row.holders.length !== holders.length)
          return false
        return isOffered(rows, name) || !model.mustServe(name, !hasTag)
      }
      return (
        total('localTags') === own.filter(({ hasTag }) => hasTag).length &&
        total('localImages') === new Set(own.map(({ image }) => image)).size &&
        rows.length === new Set(model.held.map((name) => this.#rowOf(rows, name))).size &&
        model.held.every(isListed)
      )
    }
    const arrivals = async () => {
      listings = await Promise.all(nodes.map((node) => world.images(node)))
      const current = await Promise.all(nodes.map(isCurrent))
      return Object.fromEntries(current.map((holds, node) => [`node ${node} lists the held images`, holds]))
    }
    const withdrawals = () =>
      Object.fromEntries(
        model.held.map((name) => [
          `no node offers ${byTag(this.targetOf(name))}`,
          model.mayServe(name) || !listings.some((rows) => isOffered(rows, name)),
        ]),
      )
    await world.until(arrivals, settleMs)
    await world.until(async () => ({ ...(await arrivals()), ...withdrawals() }), endsWithinMs)
    return undefined
  }

  #rowOf(rows: readonly ImageView[], name: Name): ImageView | undefined {
    const { repository, content } = this.targetOf(name)
    return rows.find((row) => row.repository === repository && row.digest === content.root.digest)
  }
}

/** Every history ends with an outage, in which a node without credentials pulls each name. */
function* withOutage(steps: Iterable<Step>, model: Model): Generator<Step> {
  yield* steps
  yield { type: 'registry', state: 'failing' }
  const names = new Map(model.held.map((one) => [`${one.repository} ${one.image}`, one]))
  for (const { repository, image, hasTag } of [...names.values()].reverse()) {
    const load = (node: number) => model.held.filter((one) => one.node === node).length
    const [node = 0] = nodes.toSorted((a, b) => load(a) - load(b))
    yield { type: 'pull', node, repository, image, credentials: 'none', isByDigest: !hasTag }
  }
}

/**
 * Runs one history, and leaves the nodes empty. Each seed has its own repositories and content.
 * @param plan the number of random steps, or fixed steps
 * @returns the first disagreement with the model
 */
export async function runHistory(
  world: World,
  seed: number,
  plan: number | readonly Step[],
): Promise<Finding | undefined> {
  const label = `${world.mode}-${seed}`
  const history = new History(world, label, await buildContents(label))
  const { model } = history
  world.setRegistry('up')
  for (const [image, { home, isBuild }] of images.entries())
    if (!isBuild) await world.publish(history.targetOf({ repository: home, image }))
  const planned = typeof plan === 'number' ? randomSteps(model, seededRng(seed), plan) : plan
  const steps: Step[] = []
  async function play(): Promise<Finding | undefined> {
    for (const step of withOutage(planned, model)) {
      steps.push(step)
      const kind = await history.apply(step)
      if (kind !== undefined) return { kind, steps }
    }
    return undefined
  }
  async function empty(): Promise<undefined> {
    if (!model.isInstalled) await history.apply({ type: 'install' })
    for (const copy of model.held) await history.remove(copy)
    return history.settle()
  }
  const played = play().catch((error) => unsettled(error, steps))
  const leftover = await played.then(empty, empty).catch((error) => unsettled(error, steps))
  return (await played) ?? leftover
}

export function describeFinding(
  mode: Mode,
  seed: number,
  {
    kind,
    detail,
    steps,
  }: {
    readonly kind: string
    readonly detail?: string
    readonly steps: readonly { readonly type: string }[]
  },
): string {
  const lines = steps.map(
    ({ type, ...rest }) =>
      `  ${type} ${Object.entries(rest)
        .map((entry) => entry.join('='))
        .join(' ')}`,
  )
  return [`${kind} with private: ${mode} and seed ${seed}, after these steps:`, ...lines, detail ?? []]
    .flat()
    .join('\n')
}
