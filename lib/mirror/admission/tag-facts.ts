import { stallMs, type TagCheckOptions, tagCheckMs } from '../../adapters/upstream/tag-check.ts'
import type { TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { MirrorEntry } from '../../base/core/lookup.ts'
import type { Platform } from '../../base/core/platform.ts'
import type { Clock, Metrics } from '../../base/core/ports.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { upTo, within } from '../../base/system/within.ts'
import type { OpenImages } from '../access/open-images.ts'
import type { ClusterBuild, ClusterBuilds } from '../tags/cluster-builds.ts'
import type { PullAttempts } from '../tags/pull-attempts.ts'
import { pulledNameOf, type RequestedPart } from '../tags/pull-records.ts'
import { isOfImport } from '../tags/rules/builds.ts'
import { nextSequence } from '../tags/rules/next-note.ts'
import type { TagNotes } from '../tags/tag-notes.ts'
import type { TagPulls } from '../tags/tag-pulls.ts'
import { admit } from './admit.ts'
import type { LastPull, OpenFacts, PublicBasis, TagDecision } from './facts.ts'
import { assume, type FactSources, gather } from './questions.ts'
import { detailOf } from './reasons.ts'

export interface TagFactsOptions {
  readonly builds: Pick<ClusterBuilds, 'held' | 'imports' | 'choose'>
  readonly notes: Pick<TagNotes, 'of' | 'served'>
  readonly pulls: TagPulls
  readonly images: Pick<OpenImages, 'dependsOnBuild'>
  /** Never rejects. */
  readonly check: (name: TagName, options: TagCheckOptions) => Promise<TagCheck>
  /** Undefined if the node has no kubelet, as with Docker. A pull then has one set of credentials, and no retry. */
  readonly attempts?: Pick<PullAttempts, 'hasTriedAll' | 'hasTimedOut'> | undefined
  /** Like `check`, but containerd probes a host whose certificate Starling rejects. Never rejects. */
  readonly recheck?: (name: TagName) => Promise<TagCheck>
  /**
   * Whether neither a node nor the registry serves a part to Starling now. Never rejects.
   * @param selectsBuild the result can select an old build, so a known rate limit must not stand in for it
   */
  readonly isUnavailable: (part: RequestedPart, selectsBuild: boolean) => Promise<boolean>
  /** See `LastPull.acceptsOldBuild`. Never rejects. */
  readonly acceptsOldBuild?: (name: TagName) => Promise<boolean>
  /** Whether containerd has received the page that a check has found. */
  readonly hasPage?: (registry: string, check: TagCheck) => boolean
  /** Returns undefined unless the access rules have a reason of their own to open the build. */
  readonly publicBy: (name: TagName, digest: Digest) => PublicBasis | undefined
  /** Whether `private` does not cover the repository, so that no grant records an anonymous response. */
  readonly isUnrestricted: (name: TagName) => boolean
  /** See `OpenFacts.isWithdrawn`. */
  readonly isWithdrawn?: (name: TagName, digest: Digest, check: TagCheck) => boolean
  /** Whether another mirror may respond to containerd in place of the registry. */
  readonly hasOtherMirror: (registry: string) => boolean
  readonly onDecision?: (name: TagName, decision: RecordedTag) => void
  readonly clock: Clock
  readonly metrics: Metrics
}

export interface TagRequest {
  readonly entry?: MirrorEntry | undefined
  readonly platform?: Platform | undefined
  /** No pull depends on the result, so it starts no probe. */
  readonly isPassive?: boolean
}

/** `build` is set if the cluster resolves the tag. */
export type ResolvedTag = TagDecision & { readonly build?: ClusterBuild; readonly detail: string }

/** A decision on an open tag, or the build that a private one gets in an outage. */
export interface RecordedTag extends Pick<ResolvedTag, 'basis' | 'detail' | 'check' | 'isReplaced'> {
  /** The registry's build. */
  readonly digest?: Digest
  readonly build?: Pick<ClusterBuild, 'digest'>
}

/** The resolution of one request. Its steps share one check of the registry, and record nothing. */
export interface TagResolution {
  /** Starts the check early, unless the tag needs none. */
  prepare(): void
  /** The builds that access must be checked for. The cluster serves no other, even if one arrives meanwhile. */
  readonly builds: Promise<readonly Digest[]>
  /** Call it only if any pod may pull `builds`. */
  decide(): Promise<ResolvedTag>
  /** The decision that follows if containerd fails at the registry. Undefined if containerd does not return to the mirror. */
  afterFailure(): Promise<ResolvedTag | undefined>
}

/** Gathers the facts for `admit` about a tag that any pod may pull, and records the result. */
export class TagFacts {
  readonly #options: TagFactsOptions

  constructor(options: TagFactsOptions) {
    this.#options = options
  }

  begin(name: TagName, { entry, platform, isPassive }: TagRequest = {}): TagResolution {
    const { builds } = this.#options
    const candidates = this.#candidates(name, { entry, platform })
    let running: Promise<TagCheck> | undefined
    const check = () => {
      running ??= this.#check(name, entry, isPassive)
      return running
    }
    const decideAt = async (request: TagRequest) =>
      this.#decide(name, { ...request, platform }, await candidates, check)
    return {
      builds: candidates,
      prepare() {
        if (builds.held(name).length > 0 && builds.imports(name).length === 0) void check()
      },
      decide: () => decideAt({ entry, isPassive: isPassive === true }),
      afterFailure: async () => entry && decideAt({ entry: 'second', isPassive: true }),
    }
  }

  /**
   * Whether the cluster would resolve the tag after this check, without waiting for anything.
   * @param build the cluster's choice
   */
  predict(name: TagName, entry: MirrorEntry | undefined, build: Digest, check: TagCheck): boolean {
    const { builds, isUnrestricted } = this.#options
    const held = builds.held(name)
    const pull = {
      isOpen: true,
      entry,
      held,
      isUnrestricted: isUnrestricted(name),
      isPull: false,
      mayRetry: false,
    } as const
    const decision = assume(admit(pull), {
      isImport: () => builds.imports(name).includes(build),
      publicBy: () => this.#publicBy(name, build),
      lastPull: () => ({}),
      check: () => check,
      firstCheck: () => check,
      recheck: () => check,
      hasPage: () => false,
      hasTimedOut: () => false,
      hasTriedAll: () => true,
      isWithdrawn: () => this.#isWithdrawn(name, build, check),
    })
    return decision.basis !== 'registry'
  }

  /** Records the decision for a pull. Without one, the pull is left to the registry for another reason. */
  record(name: TagName, decision?: RecordedTag): void {
    const { notes, pulls, hasOtherMirror, isUnrestricted, clock, metrics } = this.#options
    if (decision !== undefined) metrics.count('starling_tag_decisions_total', { basis: decision.basis })
    if (decision !== undefined) this.#options.onDecision?.(name, decision)
    const digest = decision?.digest
    if (digest !== undefined) notes.served(name, digest, isUnrestricted(name))
    const upstream = digest === undefined && hasOtherMirror(name.registry) ? 'unknown' : 'registry'
    const known = notes.of(name)
    const build = decision?.build?.digest
    const source = build === undefined ? upstream : 'cluster'
    const sequence = nextSequence(known, clock.wallMs())
    pulls.begin({ name, digest, source, check: decision?.check, notes: known, sequence }, build)
  }

  /** The choice may wait for a holder's manifest, so it precedes the decision on access only if it can change that. */
  async #candidates(name: TagName, { entry, platform }: TagRequest): Promise<readonly Digest[]> {
    const { builds, images } = this.#options
    const held = builds.held(name)
    if (entry !== 'second' && !images.dependsOnBuild({ reference: name.tag, ...name })) return held
    const { digest } = await builds.choose(name, { platform })
    return digest === undefined ? held : [digest]
  }

  async #decide(
    name: TagName,
    { entry, platform, isPassive }: TagRequest,
    only: readonly Digest[],
    startCheck: () => Promise<TagCheck>,
  ): Promise<ResolvedTag> {
    const { builds, pulls, attempts, recheck, hasPage, isUnrestricted } = this.#options
    const pulled = pulledNameOf(name)
    // To choose among the cluster's builds, the node must read their manifests and configurations from peers. That is unnecessary if
    // the registry confirms the tag, so the choice starts only when it is needed.
    let choosing: Promise<ClusterBuild> | undefined
    const choose = () => {
      choosing ??= builds.choose(name, { platform, only })
      return choosing
    }
    // If the check stalls, the registry may be down, and the pull will need the cluster's build. The choice then starts in parallel,
    // so that the pull does not wait for it after the check.
    let checking: Promise<TagCheck> | undefined
    const check = () => {
      if (checking === undefined) {
        checking = startCheck()
        within(stallMs, checking).catch(choose)
      }
      return checking
    }
    const sources: FactSources<OpenFacts> = {
      isImport: async () =>
        (entry === 'second' || builds.imports(name).length > 0) && (await choose()).isImport === true,
      publicBy: async () => this.#publicBy(name, (await choose()).digest),
      lastPull: () => this.#lastPull(name, entry, check()),
      check,
      firstCheck() {
        const first = pulls.last(name)?.check
        return first !== undefined && (first.limit === undefined || 'isLate' in first) ? first : startCheck()
      },
      recheck: () => recheck && upTo(tagCheckMs, recheck(name)),
      hasPage: (result) => hasPage?.(name.registry, result) === true,
      hasTimedOut: () => attempts?.hasTimedOut(pulled) === true,
      hasTriedAll: (endsAtPage) => attempts?.hasTriedAll(pulled, endsAtPage) ?? true,
      isWithdrawn: async (result) => this.#isWithdrawn(name, (await choose()).digest, result),
    }
    const held = only.length === 0 ? only : builds.held(name)
    const [isPull, mayRetry] = [!isPassive, attempts !== undefined]
    const pull = {
      isOpen: true,
      entry,
      held,
      isUnrestricted: isUnrestricted(name),
      isPull,
      mayRetry,
    } as const
    const decision = await gather(admit(pull), sources)
    const resolved = { detail: detailOf(name.registry, decision), ...decision }
    return decision.basis === 'registry' || 'digest' in decision
      ? resolved
      : { build: await choose(), ...resolved }
  }

  async #check(name: TagName, entry: MirrorEntry | undefined, isPassive = false): Promise<TagCheck> {
    const { pulls, check } = this.#options
    if (entry !== 'second')
      return check(name, isPassive ? {} : { pull: { hasSecondEntry: entry === 'first' } })
    const first = pulls.last(name)?.check
    // A registry that was late may have refused containerd since.
    if (first === undefined || 'isLate' in first) return check(name, {})
    if (first.limit === undefined) return first
    // The first check may have been paused, and another fault may have replaced the limit. A success explains no failure.
    const next = await check(name, { followsPull: true })
    return next.state === 'served' || next.limit !== undefined ? first : next
  }

  /** Each failed download counts for one retry, because the next pod may have credentials with a quota of their own. */
  async #lastPull(
    name: TagName,
    entry: MirrorEntry | undefined,
    checking: Promise<TagCheck>,
  ): Promise<LastPull> {
    const { pulls, isUnavailable, acceptsOldBuild, clock } = this.#options
    const pull = pulls.last(name)
    if (pull === undefined || pull.source === 'cluster') return {}
    const { unserved, digest, startedMs } = pull
    if (clock.monotonicMs() - (unserved?.atMs ?? startedMs) > retryTimings.forgetMs) return {}
    if (unserved === undefined) return { isRetry: digest === undefined }
    const isAccepted = (await acceptsOldBuild?.(name)) === true
    const [check, isStillUnavailable] = await Promise.all([checking, isUnavailable(unserved, isAccepted)])
    // Without a second entry, the part may still be downloading with credentials.
    const isSameBuild =
      check.state === 'served'
        ? check.digest === (digest ?? check.digest)
        : entry !== undefined && check.state === pull.check?.state
    if (!isStillUnavailable || !isSameBuild) return {}
    return { hasDownloadFailed: true, acceptsOldBuild: isAccepted }
  }

  #isWithdrawn(name: TagName, digest: Digest | undefined, check: TagCheck): boolean {
    const isWithdrawn = digest !== undefined && this.#options.isWithdrawn?.(name, digest, check) === true
    return isWithdrawn && this.#publicBy(name, digest) !== 'import'
  }

  #publicBy(name: TagName, digest: Digest | undefined): PublicBasis | undefined {
    if (digest === undefined) return undefined
    const notes = this.#options.notes.of(name).filter((note) => note.digest === digest)
    if (notes.some(isOfImport)) return 'import'
    return (
      this.#options.publicBy(name, digest) ??
      (notes.some(({ kind }) => kind === 'public') ? 'served' : undefined)
    )
  }
}
