import type { Rng } from '../../../../../lib/base/core/ports.ts'

/** The registry serves `open/…` to any client, and `team/…` only with credentials. */
export const repositories = ['open/web', 'team/shop'] as const
export type Repository = (typeof repositories)[number]
const tags = ['main', 'latest', 'v1'] as const
/** The builds of each repository are numbered. The first three are ordinary ones. */
export const buildCount = 7
/** The first three exist only as archives. The registry serves `restricted` only with credentials, in any repository. */
export const builds = { archive: 3, hotfix: 4, preloaded: 5, restricted: 6 } as const

/**
 * The endpoints after Starling in every hosts.toml. `cache` puts a pull-through cache with its own credentials before the registry,
 * `mirror` another peer-to-peer mirror, and `lacking` a cache that responds 403 to everything. `none` blocks the registry.
 */
export type Endpoints = 'registry' | 'cache' | 'mirror' | 'lacking' | 'none'

/** `broken-tokens`: the token service responds 401. `quota`: HEAD succeeds, and a manifest's GET gives 429. */
const outages = ['failing', 'unreachable', 'broken-tokens', 'forbidden', 'quota'] as const
/**
 * Containerd still succeeds, or does with credentials. `hidden`: only Starling cannot connect. `hiccup`: Starling's requests and
 * containerd's first give 503. `slow`: Starling's request for a tag takes longer than it waits.
 */
const obstacles = ['hidden', 'anonymous-limit', 'hiccup', 'slow'] as const
/**
 * Only samples use these. `maintenance`: every response is a web page with the status 200. `hidden-page`: only Starling gets it.
 * `stalled`: the registry fails after a long silence, and the cache before it is slow.
 */
type SampleState = 'maintenance' | 'hidden-page' | 'stalled'
export type RegistryState = 'up' | (typeof outages | typeof obstacles)[number] | SampleState

export interface Tag {
  readonly repository: Repository
  readonly tag: string
}

export interface Build {
  readonly repository: Repository
  readonly build: number
}

export type Pull = (Tag | Build) & {
  readonly node: number
  readonly hasCredentials: boolean
  /** With `hasCredentials`: the registry refuses them. */
  readonly isRevoked?: boolean
  /** The namespace of the pod. Without one, the API server lists no pod. */
  readonly namespace?: string
  /** The pod is deleted before the kubelet's retry. */
  readonly isAbandoned?: boolean
}

/** A `refused` import deletes its staged name, and an `interrupted` one leaves it. */
export interface Import extends Tag, Build {
  readonly node: number
  readonly outcome: 'completed' | 'refused' | 'interrupted'
}

/** An archive that `ctr` imports, that K3s loads at its start, or that was imported before Starling first ran on the node. */
export interface Load extends Tag {
  readonly node: number
  readonly by: 'ctr' | 'k3s' | 'earlier'
}

export type Step =
  | (Load & { readonly type: 'load' })
  /** `ctr images rm` of the tag. */
  | (Tag & { readonly type: 'unload'; readonly node: number })
  /** A pull with credentials while Starling is stopped. With `isPurged`, the registry deletes the build before Starling starts. */
  | (Tag & { readonly type: 'bypass'; readonly node: number; readonly isPurged: boolean })
  /** Creates or moves a tag in the registry. */
  | (Tag & Build & { readonly type: 'push' })
  /** `delete` removes a tag from the registry, and `remove` an import from the cluster. */
  | (Tag & { readonly type: 'delete' | 'remove' })
  | (Pull & { readonly type: 'pull' })
  | (Import & { readonly type: 'import' })
  /** The kubelet's garbage collection. */
  | (Build & { readonly type: 'evict'; readonly node: number })
  | { readonly type: 'registry'; readonly state: RegistryState }
  | { readonly type: 'endpoints'; readonly endpoints: Endpoints }
  /** `fill` fills one node's disk, and frees those of the others. */
  | { readonly type: 'restart' | 'fill'; readonly node: number }

const weights = {
  pull: 9,
  push: 4,
  import: 4,
  remove: 3,
  endpoints: 3,
  registry: 2,
  restart: 2,
  delete: 1,
  evict: 1,
}
const types = Object.entries(weights).flatMap(([type, weight]) =>
  Array<Step['type']>(weight).fill(type as Step['type']),
)

/** The steps depend only on the seed, so that every version of Starling gets the same history. */
export function* randomSteps(rng: Rng): Generator<Step> {
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(rng.next() * choices.length)] as T
  const pushed: (Tag & Build)[] = []
  const pulled: (Tag & Build)[] = []
  let imported: (Tag & Build)[] = []
  let [state, endpoints]: [RegistryState, Endpoints] = ['up', 'registry']
  // Most steps concern one repository, so that they interact.
  const focus = pick([...repositories, 'team/shop'] as const)
  for (;;) {
    const type = pushed.length === 0 ? 'push' : pick(types)
    const [node, repository] = [pick([0, 1]), rng.next() < 0.8 ? focus : pick(repositories)]
    const fresh = { repository, tag: pick(tags), build: pick([0, 0, 1, 2]) }
    if (type === 'push') {
      pushed.push(fresh)
      yield { type, ...fresh }
    } else if (type === 'pull') {
      const name = pick([...pushed, ...pushed.slice(-1), ...imported])
      const { repository, tag, build } = name
      pulled.push(name)
      yield {
        type,
        node,
        repository,
        ...(rng.next() < 0.2 ? { build } : { tag }),
        hasCredentials: rng.next() < 0.75,
      }
    } else if (type === 'import') {
      // An archive often contains an image that a node has pulled.
      const content =
        pulled.length > 0 && rng.next() < 0.7 ? pick(pulled) : { repository, build: builds.archive }
      const name = { ...content, tag: fresh.tag }
      const outcome = pick(['completed', 'completed', 'refused', 'interrupted'] as const)
      if (outcome === 'completed') imported.push(name)
      yield { type, node, ...name, outcome }
    } else if (type === 'remove' && imported.length > 0) {
      const { repository, tag } = pick(imported)
      imported = imported.filter((one) => one.repository !== repository || one.tag !== tag)
      yield { type, repository, tag }
    } else if (type === 'delete') {
      const { repository, tag } = pick(pushed)
      yield { type, repository, tag }
    } else if (type === 'evict' && pulled.length > 0) {
      const { repository, build } = pick(pulled)
      // An import pins its build.
      if (!imported.some((one) => one.repository === repository && one.build === build))
        yield { type, node, repository, build }
    } else if (type === 'registry') {
      state = state === 'up' ? pick(['failing', 'unreachable'] as const) : 'up'
      yield { type, state }
    } else if (type === 'endpoints') {
      const others = (['cache', 'mirror', 'none'] as const).filter((one) => one !== endpoints)
      endpoints = endpoints === 'registry' || rng.next() < 0.25 ? pick(others) : 'registry'
      yield { type, endpoints }
    } else if (type === 'restart') yield { type, node: pick([0, 1, 2]) }
  }
}

/** The history of one tag, with hotfixes, archives and every state of the registry. */
export function* randomTagSteps(rng: Rng): Generator<Step> {
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(rng.next() * choices.length)] as T
  const name = { repository: pick([...repositories, 'open/web'] as const), tag: pick(tags) }
  if (rng.next() < 0.2) yield { type: 'load', ...name, node: 0, by: 'earlier' }
  yield { type: 'push', ...name, build: 0 }
  for (let isUp = true; ;) {
    const [node, chance] = [pick([0, 1]), rng.next()]
    if (chance < 0.33)
      yield { type: 'pull', ...name, node, hasCredentials: rng.next() < 0.6, isAbandoned: rng.next() < 0.3 }
    else if (chance < 0.51) yield { type: 'push', ...name, build: pick([0, 1, 1, 2, 2, builds.restricted]) }
    else if (chance < 0.75) {
      isUp = !isUp && rng.next() < 0.7
      yield { type: 'registry', state: isUp ? 'up' : pick([...outages, ...obstacles]) }
    } else if (chance < 0.81) yield { type: 'load', ...name, node, by: pick(['ctr', 'k3s'] as const) }
    else if (chance < 0.87) yield { type: 'unload', ...name, node }
    else if (chance < 0.93) yield { type: 'bypass', ...name, node, isPurged: rng.next() < 0.3 }
    else if (chance < 0.95) yield { type: 'delete', ...name }
    else if (chance < 0.97) yield { type: 'endpoints', endpoints: pick(['lacking', 'registry'] as const) }
    else yield { type: 'restart', node }
  }
}

/** The history of one tag whose builds are collected soon, so that pulls depend on kept copies. */
export function* randomKeepSteps(rng: Rng): Generator<Step> {
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(rng.next() * choices.length)] as T
  const name = { repository: pick([...repositories, 'open/web'] as const), tag: pick(tags) }
  const { repository } = name
  const pushed: number[] = []
  for (let isUp = true; ;) {
    const [node, chance] = [pick([0, 1]), pushed.length === 0 ? 0 : rng.next()]
    if (chance < 0.2) {
      const build = pick([0, 1, 2, builds.restricted])
      pushed.push(build)
      yield { type: 'push', ...name, build }
    } else if (chance < 0.6) {
      const pulled = rng.next() < 0.7 ? name : { repository, build: pick(pushed) }
      yield { type: 'pull', ...pulled, node, hasCredentials: rng.next() < 0.7 }
      for (const build of rng.next() < 0.7 ? new Set(pushed) : [])
        yield { type: 'evict', repository, build, node }
    } else if (chance < 0.8) {
      isUp = !isUp
      yield { type: 'registry', state: isUp ? 'up' : pick(outages) }
    } else yield { type: pick(['fill', 'restart'] as const), node: pick([0, 1, 2]) }
  }
}

/** Like `randomKeepSteps` for a private repository, with pods of three namespaces. `guest` never has credentials. */
export function* randomNamespaceSteps(rng: Rng): Generator<Step> {
  for (const step of randomKeepSteps(rng)) {
    const own = 'repository' in step ? ({ ...step, repository: 'team/shop' } as const) : step
    if (own.type === 'registry' && own.state !== 'up' && rng.next() < 0.5) yield { ...own, state: 'failing' }
    else if (own.type !== 'pull') yield own
    else
      for (const namespace of ['shop', 'bank', 'guest'].filter(() => rng.next() < 0.7))
        yield { ...own, namespace, hasCredentials: own.hasCredentials && namespace !== 'guest' }
  }
}
