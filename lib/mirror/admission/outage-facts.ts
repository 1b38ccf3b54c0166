import { type Digest, isDigest } from '../../base/core/digest.ts'
import { describeError } from '../../base/core/errors.ts'
import type { BlobName, MirrorEntry } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { ListPods, PodFacts, PodSandbox, ReadNamespace } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { upTo, within } from '../../base/system/within.ts'
import type { LimitedPulls } from '../access/limited-pulls.ts'
import type { OpenImages } from '../access/open-images.ts'
import { podsWithoutServerError } from '../access/rules/pull-errors.ts'
import { listingMs, type PulledName } from '../access/rules/pulling-pods.ts'
import type { SilentRegistries } from '../access/silent-registries.ts'
import { byDigest, type HeldImage, keyOf } from '../access/verdict.ts'
import { admit } from './admit.ts'
import { clientsOf, type Pullers, podName, pullersAmong, usersAmong } from './clients.ts'
import type { TestCredentials } from './credential-tests.ts'
import type { BuildStanding, ClosedFacts, ClosedPull, OutageDecision, RepositoryBuild } from './facts.ts'
import { namespaceTimes } from './namespace-times.ts'
import { assume, type FactSources, gather } from './questions.ts'

/** In an outage, a pod with several secrets waits at most this long for a probe. */
const promptMs = 1_000
const maxNames = 256

export interface UseRecords {
  /** Whether this user, or by default any, has run a build. An earlier use than `sinceMs` does not count. */
  hasRun(build: BlobName, userId?: string, sinceMs?: number): boolean
  /** The builds that live nodes hold in a repository. */
  buildsIn(name: PulledName): readonly Digest[]
  /** Whether this node has the build under the tag. */
  isOwn(name: PulledName, digest: Digest): boolean
  /** When a tag was last known to name a build. Undefined if it never was. */
  taggedMs(name: PulledName, digest: Digest): number | undefined
}

/** The facts from the API server, which a caller with many predictions reads only once. By default, each prediction reads them. */
export interface PodScene {
  /** The node's present pods. One that names the image without a record blocks it. */
  readonly pods?: readonly PodFacts[]
  readonly readNamespace?: ReadNamespace
}

export interface OutageFactsOptions {
  readonly images: Pick<OpenImages, 'accessOf' | 'withdrawalOf' | 'hostsOf'>
  readonly records: UseRecords
  readonly audience: () => ClosedPull['audience']
  /** The builds that the cluster holds under a name. */
  readonly held: (name: PulledName) => readonly Digest[]
  /** The one that the cluster would serve if the image were public. Never rejects. */
  readonly choose: (name: PulledName) => Promise<Digest | undefined>
  /** The newest of these builds that a pull on this node can complete. Never rejects. */
  readonly newestOf: (name: PulledName, builds: readonly Digest[]) => Promise<Digest | undefined>
  /** Whether the settings let `newestOf` choose among the builds of a name. */
  readonly mayChoose: (name: PulledName) => boolean
  readonly silence: Pick<SilentRegistries, 'find' | 'isDown'>
  readonly limits: Pick<LimitedPulls, 'areLimited'>
  readonly isDeclared: (registry: string) => boolean
  readonly hasNoEndpoint: (registry: string) => boolean
  readonly hasNeverResponded: (registry: string) => boolean
  /** Never rejects. */
  readonly failsForContainerd: (name: PulledName) => Promise<boolean | undefined>
  readonly hasTriedAll: (name: PulledName) => Promise<boolean>
  /** See `decidingUrls`. */
  readonly manifestUrls: (image: HeldImage, isReported: (url: URL) => boolean) => Promise<readonly URL[]>
  /** See `ClosedFacts`. Never rejects. */
  readonly hasNodeCredentials: (registry: string) => Promise<boolean>
  /** Both are undefined outside a pod. */
  readonly listPods: ListPods | undefined
  readonly readNamespace: ReadNamespace | undefined
  /** Rejects if containerd does not respond. */
  readonly listSandboxes: () => Promise<readonly PodSandbox[]>
  readonly log: Logger
}

/** Gathers the facts for `admit` about an image that its registry must authorize. */
export class OutageFacts {
  readonly #options: OutageFactsOptions
  readonly #creationMs: (pod: PodFacts) => Promise<number>
  /** Whether the last tested attempt for a name had credentials, by `keyOf`. A prediction cannot test that. */
  readonly #hadCredentials = createLru<string, boolean>(maxNames)

  constructor(options: OutageFactsOptions) {
    this.#options = options
    this.#creationMs = namespaceTimes(options.readNamespace, options.log)
  }

  /** Like `decide`, for a pull. @param testCredentials omitted if the request cannot be challenged */
  async authorize(
    name: PulledName,
    entry: MirrorEntry | undefined,
    testCredentials: TestCredentials = async () => false,
  ): Promise<OutageDecision> {
    const { log } = this.#options
    const decision = await this.#decide(name, entry, testCredentials)
    if (decision.state === 'served') {
      const audience = decision.namespaces.length > 0 ? 'to its namespaces' : 'without authorization'
      const cause = decision.proof === 'refused' ? 'it was public' : 'its registry is down'
      log.warn({ ...decision, ...name }, `a private image is served ${audience}: ${cause}`)
    } else if ('pod' in decision)
      log.info({ ...decision, ...name }, 'a pod blocks a private image in an outage')
    else if ('secret' in decision)
      log.info({ ...name, pullSecret: decision.secret }, 'a pull without credentials gets no private image')
    return decision
  }

  /**
   * Predicts the next attempt of the waiting pods. Never rejects.
   * @param entry `second` means that containerd has just failed at the registry
   */
  decide(name: PulledName, entry: MirrorEntry | undefined): Promise<OutageDecision> {
    return this.#decide(name, entry, undefined)
  }

  /** @param test undefined for a prediction */
  #decide(
    name: PulledName,
    entry: MirrorEntry | undefined,
    test: TestCredentials | undefined,
  ): Promise<OutageDecision> {
    const isDeclared = this.#options.isDeclared(name.registry)
    const pull = this.#pullOf(name, entry, isDeclared, test !== undefined && !isDigest(name.reference))
    return gather(admit(pull), this.#sources(name, test))
  }

  /** Returns the same decisions for a node on which this pod waits, and whose registry is down. */
  assuming(pod: PodFacts, scene: PodScene, log: Logger): Pick<OutageFacts, 'authorize'> {
    const { listPods, readNamespace } = this.#options
    return new OutageFacts({
      ...this.#options,
      listPods: listPods && (async () => [...(scene.pods ?? (await listPods())), pod]),
      readNamespace: scene.readNamespace ?? readNamespace,
      silence: { find: async () => undefined, isDown: async () => true },
      failsForContainerd: async () => true,
      hasTriedAll: async () => true,
      manifestUrls: async () => [],
      limits: { areLimited: async () => false },
      log,
    })
  }

  /**
   * Like `assuming`, for a pod of a user that has run only this build, if any has. It ignores a declaration, and never waits.
   * @param clusterBuild see `ClosedFacts`
   */
  inOutage(
    image: HeldImage,
    entry: MirrorEntry | undefined,
    clusterBuild: Digest | undefined,
  ): OutageDecision {
    const { records, audience, hasNeverResponded, mayChoose } = this.#options
    const { registry, digest } = image
    const local = this.#localFacts(image)
    const pod = 'a new pod'
    return assume(admit(this.#pullOf(image, entry, false, false)), {
      ...local,
      anyBuild: () => (audience() === 'all' || records.hasRun(image) ? digest : undefined),
      clusterBuild: () => clusterBuild,
      clients: () => ({
        waiting: [pod],
        namespaces: [],
        isRefresh: false,
        haveSeveralSecrets: false,
        haveAllFailed: false,
      }),
      users: () => {
        const ran = [this.#buildOf(image, digest)]
        const newest = mayChoose(image) ? ran[0] : undefined
        return [{ pod, waiter: pod, ran, wanted: ran, newest }]
      },
      hasNodeCredentials: () => false,
      hasCredentials: () => true,
      silence: () => undefined,
      podsWithoutServerError: () => undefined,
      // Without containerd's CA or proxy, Starling cannot confirm every kind of outage.
      isDown: () => local.standing(digest).access.reason !== 'unverified' || hasNeverResponded(registry),
      failsForContainerd: () => true,
      respondsToContainerd: () => false,
      hasTriedAll: () => true,
      areLimited: () => false,
    })
  }

  /** The facts that need neither the registry nor the API server. */
  #localFacts(name: PulledName): Pick<ClosedFacts, 'ownBuilds' | 'standing' | 'hasNeverResponded'> {
    const { records, held, hasNeverResponded } = this.#options
    return {
      ownBuilds: () =>
        (isDigest(name.reference) ? [] : held(name))
          .filter((digest) => records.isOwn(name, digest) && records.hasRun({ ...name, digest }))
          .map((digest) => this.#buildOf(name, digest)),
      standing: (digest) => this.#standingOf({ ...name, digest }),
      hasNeverResponded: () => hasNeverResponded(name.registry),
    }
  }

  #pullOf(
    { registry }: PulledName,
    entry: MirrorEntry | undefined,
    isDeclared: boolean,
    awaitsCredentials: boolean,
  ): ClosedPull {
    const { audience, listPods, hasNoEndpoint } = this.#options
    const listsPods = listPods !== undefined
    return {
      isOpen: false,
      entry,
      audience: audience(),
      listsPods,
      hasNoEndpoint: hasNoEndpoint(registry),
      isDeclared,
      awaitsCredentials,
    }
  }

  #sources(name: PulledName, test: TestCredentials | undefined): FactSources<ClosedFacts> {
    const options = this.#options
    const { records, silence } = options
    const imageOf = (digest: Digest) => ({ digest, ...name })
    const isNamed = (digest: Digest) =>
      digest === name.reference || records.taggedMs(name, digest) !== undefined
    let listing: Promise<Pullers> | undefined
    const pullers = () => {
      listing ??= this.#listPullers(name)
      return listing
    }
    return {
      ...this.#localFacts(name),
      anyBuild: () =>
        options.audience() === 'all'
          ? options.held(name)[0]
          : records.buildsIn(name).find((digest) => isNamed(digest) && records.hasRun(imageOf(digest))),
      clusterBuild: () => options.choose(name),
      clients: async () => clientsOf(await pullers(), name),
      users: async (isVerified) => {
        const [users, builds] = [usersAmong(await pullers()), records.buildsIn(name)]
        return Promise.all(
          users.map(async ({ userId, first, pod, waiter }) => {
            const sinceMs = isVerified ? await this.#creationMs(first) : 0
            const ran = builds.flatMap((digest) =>
              records.hasRun(imageOf(digest), userId, sinceMs) ? this.#buildOf(name, digest) : [],
            )
            const wanted = waiter === undefined ? [] : ran.filter(({ digest }) => isNamed(digest))
            const newest = await this.#newestOf(name, wanted)
            return { pod, waiter, ran, wanted, newest, isUnread: sinceMs === Infinity }
          }),
        )
      },
      hasNodeCredentials: () => options.hasNodeCredentials(name.registry),
      hasCredentials: async () => {
        if (test === undefined) return this.#hadCredentials.peek(keyOf(name)) ?? true
        const result = await test()
        this.#hadCredentials.set(keyOf(name), result)
        return result
      },
      silence: (digest) => silence.find(imageOf(digest)),
      async podsWithoutServerError(digest) {
        const { waiting } = await pullers()
        const isReported = (url: URL) => podsWithoutServerError(waiting, name, [url]) !== undefined
        return podsWithoutServerError(
          waiting,
          name,
          await options.manifestUrls(imageOf(digest), isReported),
        )?.map(podName)
      },
      isDown: (digest) => silence.isDown(imageOf(digest), test !== undefined),
      failsForContainerd: () => options.failsForContainerd(name),
      respondsToContainerd: async () => (await upTo(promptMs, options.failsForContainerd(name))) === false,
      hasTriedAll: () => options.hasTriedAll(name),
      areLimited: async () => options.limits.areLimited((await pullers()).waiting, name),
    }
  }

  async #newestOf(
    name: PulledName,
    builds: readonly RepositoryBuild[],
  ): Promise<RepositoryBuild | undefined> {
    const [first] = builds
    if (first === undefined || first.digest === name.reference) return first
    const newest = await this.#options.newestOf(
      name,
      builds.map(({ digest }) => digest),
    )
    return builds.find(({ digest }) => digest === newest)
  }

  #buildOf(name: PulledName, digest: Digest): RepositoryBuild {
    const { access, withdrawal } = this.#standingOf(byDigest(name, digest))
    const taggedMs = this.#options.records.taggedMs(name, digest) ?? 0
    return { digest, taggedMs, isPrivate: !access.isOpen, isWithdrawn: withdrawal !== undefined }
  }

  #standingOf(image: HeldImage): BuildStanding {
    const { images } = this.#options
    return {
      access: images.accessOf(image),
      withdrawal: images.withdrawalOf(image),
      hosts: images.hostsOf(image.registry),
    }
  }

  async #listPullers(name: PulledName): Promise<Pullers> {
    const { listPods, listSandboxes, log } = this.#options
    const listFinished = async () => (await listPods?.(undefined, { phase: 'finished' })) ?? []
    const list = async () => pullersAmong((await listPods?.()) ?? [], name, listSandboxes, listFinished)
    return within(listingMs, list()).catch((error: unknown) => {
      log.warn(
        { error: describeError(error) },
        "cannot list this node's pods, so a private image may not be served",
      )
      return { naming: [], waiting: [] }
    })
  }
}
