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
const failures = ['failing', 'unreachable', 'broken-tokens', 'forbidden', 'quota'] as const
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
/**
 * Only the simulation has these. `silent`: every packet is dropped. `diverted`: like `locked`, but the token service is in an address
 * class that only containerd contacts. The others affect only a manifest's GET, which times out, gives 503, or gives 412 after a login.
 */
type SimulatedState = 'silent' | 'diverted' | 'hanging-download' | 'failing-download' | 'blocked-download'
/**
 * `limit`: every request gives 429, and with `account-limit` only those after a login. `broken-storage`: every authorized request gives
 * 503. `locked`: public repositories need credentials. `refusing`: no credentials suffice. `blocked`: every manifest gives 412.
 */
const denials = ['limit', 'account-limit', 'broken-storage', 'locked', 'refusing', 'blocked'] as const
export type RegistryState =
  'up' | (typeof failures | typeof obstacles | typeof denials)[number] | SampleState | SimulatedState
/** The registry fails for every client, before any login. */
export const outages: readonly RegistryState[] = [
  'failing',
  'unreachable',
  'maintenance',
  'stalled',
  'silent',
]

/** `hosts` have no kubelet. `trusting-hosts` also set `public.duringOutage: true`. */
export type Installation = 'kubernetes' | 'hosts' | 'trusting-hosts'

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
  /** The pod lists a further secret first, which the registry refuses. */
  readonly hasStaleSecret?: boolean
  /** With `hasCredentials`: the pod's Secrets do not exist, so the kubelet pulls without credentials. */
  readonly lacksSecrets?: boolean
  /** No container follows the pull. */
  readonly isUnused?: boolean
  /** Default: `Always`. */
  readonly policy?: 'IfNotPresent'
  /** The registry limits every request until the first back-off. */
  readonly isBrieflyLimited?: boolean
  /** An operator runs `explain` first. */
  readonly isExplained?: boolean
  /** The namespace of the pod. Without one, the API server lists no pod. */
  readonly namespace?: string
  /** The pod is deleted before the kubelet's retry. */
  readonly isAbandoned?: boolean
}

export interface Secret {
  readonly name: string
  readonly isValid: boolean
}

/** The pod's pull secrets, in the kubelet's order. */
export function secretsOf({ hasCredentials, isRevoked, hasStaleSecret }: Pull): Secret[] {
  return [
    ...(hasStaleSecret ? [{ name: 'stale', isValid: false }] : []),
    ...(hasCredentials ? [{ name: 'pull', isValid: !isRevoked }] : []),
  ]
}

/** The secrets that the kubelet can send. */
export const existingSecrets = (pull: Pull): Secret[] => (pull.lacksSecrets ? [] : secretsOf(pull))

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
  /** The registry works for a minute. */
  | { readonly type: 'recover' }
  | { readonly type: 'wait'; readonly seconds: number }
  /** The namespace is deleted, and another tenant gets its name. */
  | { readonly type: 'recreate'; readonly namespace: string }
  /** `starling outage`, or its `--end`. */
  | { readonly type: 'declare'; readonly isDown: boolean }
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
      yield { type: 'registry', state: isUp ? 'up' : pick([...failures, ...obstacles]) }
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
      yield { type: 'registry', state: isUp ? 'up' : pick(failures) }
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
      for (const namespace of ['shop', 'bank', 'guest'].filter(() => rng.next() < 0.7)) {
        if (rng.next() < 0.1) yield { type: 'recreate', namespace }
        const hasCredentials = own.hasCredentials && namespace !== 'guest'
        yield {
          ...own,
          namespace,
          hasCredentials,
          lacksSecrets: rng.next() < 0.1,
          isUnused: rng.next() < 0.15,
        }
      }
  }
}

/**
 * Workloads run two images, and the registry passes through several faults. After a healthy minute, the workloads pull again, in an
 * outage or without one. That repeats.
 */
export function* randomFaultSteps(rng: Rng, installation: Installation): Generator<Step> {
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(rng.next() * choices.length)] as T
  const sometimes = <T>(chance: number, value: T) => (rng.next() < chance ? value : undefined)
  const [focus, other] = rng.next() < 0.5 ? repositories : repositories.toReversed()
  const names = [focus, focus, focus, other].map((repository) => ({ repository, tag: 'latest' }) as Tag)
  const pods = [
    { namespace: 'shop', hasCredentials: true },
    { namespace: 'bank', hasCredentials: true, ...sometimes(0.5, { hasStaleSecret: true }) },
    { namespace: 'guest', hasCredentials: false },
  ]
  const clients = installation === 'kubernetes' ? pods : [{ hasCredentials: true }, { hasCredentials: false }]
  const pushed: Build[] = []
  const push = (name: Tag): Step => {
    const build = pushed.some(({ repository }) => repository === name.repository) ? pick([0, 1, 1, 2]) : 0
    pushed.push({ repository: name.repository, build })
    return { type: 'push', ...name, build }
  }
  const pull = (client = pick(clients), name: Tag | Build = pick(names)) =>
    ({ type: 'pull', ...name, ...client, node: pick([0, 1]) }) as const
  const oddPull = () => ({
    ...pull(pick(clients), rng.next() < 0.15 ? pick(pushed) : pick(names)),
    ...sometimes(0.15, { isRevoked: true }),
    ...sometimes(0.2, { isExplained: true }),
    ...sometimes(installation === 'kubernetes' ? 0.2 : 0, { policy: 'IfNotPresent' } as const),
  })
  function* disturbance(): Generator<Step> {
    const chance = rng.next()
    if (chance < 0.55) yield oddPull()
    else if (chance < 0.7) yield push(pick(names))
    else if (chance < 0.8) yield { type: 'evict', ...pick(pushed), node: pick([0, 1]) }
    else if (chance < 0.9) yield { type: 'wait', seconds: pick([5, 30, 130]) }
    else if (chance < 0.95) yield { type: 'restart', node: pick([0, 1, 2]) }
    else yield { type: 'delete', ...pick(names) }
  }
  function* underFault(state: RegistryState, steps: Iterable<Step>): Generator<Step> {
    const isDeclared = rng.next() < 0.15
    yield { type: 'registry', state }
    if (isDeclared) yield { type: 'declare', isDown: true }
    yield* steps
    if (isDeclared) yield { type: 'declare', isDown: false }
  }
  const faults = [
    ...failures,
    ...denials,
    ...denials,
    'anonymous-limit',
    'hiccup',
    'failing',
    'silent',
  ] as const
  for (const name of names.slice(-2)) yield* [push(name), pull(clients[0], name)]
  for (;;) {
    if (rng.next() < 0.6) yield push(pick(names))
    if (rng.next() < 0.8) yield { ...pull(), ...sometimes(0.3, { isBrieflyLimited: true }) }
    yield* disturbance()
    for (let left = pick([1, 2, 2, 3]); left > 0; left--)
      yield* underFault(pick(faults), [...disturbance(), ...disturbance()])
    yield { type: 'recover' }
    const pulls = clients.map((client) => pull(client))
    yield* rng.next() < 0.25
      ? pulls
      : underFault(pick(['failing', 'unreachable', 'silent', 'limit'] as const), pulls)
    yield rng.next() < 0.5 ? { type: 'recover' } : { type: 'registry', state: 'up' }
  }
}
