import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'
import { limitDoubtMs } from '../../base/core/rate-limit.ts'
import { briefMs, type TagCheck } from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { upTo } from '../../base/system/within.ts'
import {
  type EndpointParts,
  EndpointRequests,
  isUnconnected,
  type OwnAttempt,
  type Purpose,
} from './endpoint-requests.ts'
import { isFromRegistry } from './host-response.ts'
import { probeRoot } from './root-request.ts'
import type { Finding } from './silent-endpoints.ts'
import {
  type Attempt,
  hasResponse,
  hostWithPage,
  isFinal,
  mayServe,
  needsProbe,
  ownResult,
  pullResult,
} from './tag-result.ts'
import type { UpstreamEvents } from './upstream-events.ts'

/** The wait for Starling's own request, where its silence selects no build. */
export const tagCheckMs = 4_000
/** A request is stalled after this time without a response. Its host is then probed, and the next hosts are requested. */
export const headStartMs = 1_000
/** A pull that has had no response for this long is a hint of an outage. */
export const stallMs = 3_000
/** A host whose API root takes longer is probed. */
const rootMs = 500
/** Containerd has passed its endpoints by then, so a later request to the second entry belongs to another pull. */
const maxPullMs = 180_000
const maxRunning = 1_024

export interface TagCheckOptions {
  /** Set if a pull depends on the check. Without this or `hint`, the check starts no probe, and ends within `tagCheckMs`. */
  readonly pull?: { readonly hasSecondEntry: boolean } | undefined
  /** Gathers the same evidence as for a pull, before one needs it, but only about hosts that accept no connection. */
  readonly hint?: true
  /** Containerd has just failed to pull the name. */
  readonly followsPull?: boolean
  /** Only the silence of all hosts matters, so the check ends at the first challenge of a responsive host. */
  readonly stopsAtLogin?: boolean
  /**
   * With `stopsAtLogin`: the check must also find out whether containerd would reach a later host that sends a web page. It therefore
   * stops at the login only for the last host, and logs in anonymously at the others.
   */
  readonly findsPages?: boolean
}

type Running = Attempt &
  OwnAttempt & {
    readonly host: UpstreamHost
    readonly wasResponsive: boolean
    isWatched?: boolean
    isBusy?: boolean
  }

const keyOf = ({ registry, repository, tag }: TagName) => `${registry}/${repository}:${tag}`
const purposeOf = ({ pull, hint }: TagCheckOptions): Purpose =>
  hint ? 'hint' : pull?.hasSecondEntry ? 'pull' : 'last-pull'
/** A host that has sent a challenge, or whose API root responds, is only slow, as far as the check of a hint could find out. */
const isNewStall = ({ wasResponsive, steps, finding, isBusy }: Running) =>
  wasResponsive && !isBusy && steps === 0 && finding !== 'responded' && finding !== 'failed'

/** Requests tags without credentials, each with one HEAD. No digest is cached, because a pull may follow a push immediately. */
export class TagChecks {
  readonly #parts: EndpointParts
  readonly #events: UpstreamEvents
  readonly #requests: EndpointRequests
  /** The last check of each name for a pull that can return to the second entry. */
  readonly #last = createLru<string, TagCheckOptions & { endedMs: number; attempts: Running[] }>(maxRunning)

  constructor(parts: EndpointParts, events: UpstreamEvents) {
    this.#events = events
    this.#parts = parts
    this.#requests = new EndpointRequests(parts)
  }

  /** Never rejects. */
  check(name: TagName, options: TagCheckOptions): Promise<TagCheck> {
    return this.#withHosts(name, (hosts) => this.#check(name, hosts, options))
  }

  /** See `EndpointRequests.recheck`. */
  recheck(name: TagName): Promise<TagCheck> {
    return this.#withHosts(name, (hosts) => this.#requests.recheck(name, hosts))
  }

  async #withHosts(
    { registry }: TagName,
    use: (hosts: readonly UpstreamHost[]) => Promise<TagCheck>,
  ): Promise<TagCheck> {
    const hosts = await this.#parts.hostsOf(registry)
    if (hosts === undefined) return undecided(`Starling cannot read containerd's hosts for ${registry}`)
    if (hosts.length === 0) return { state: 'no-upstream' }
    if (this.#requests.runningCount >= maxRunning)
      return undecided(`${maxRunning} other checks of tags are running`)
    return use(hosts)
  }

  async #check(name: TagName, hosts: readonly UpstreamHost[], options: TagCheckOptions): Promise<TagCheck> {
    const { endpoints, clock } = this.#parts
    const attempts: Running[] = []
    const startedMs = clock.monotonicMs()
    const result = await this.#run(name, hosts, attempts, options)
    const endedMs = clock.monotonicMs()
    if (result.state === 'served' && !options.pull) this.#events.emit('response', name.registry, true)
    if (!options.pull) return result
    if ('isSilent' in result) {
      for (const { endpoint } of attempts) endpoints.decided(endpoint)
      this.#events.emit('silence', name.registry)
      // Containerd would reach the registry behind a silent cache only now, so its earlier failure is outdated.
      if (attempts.at(-1)?.finding !== 'silent' && endedMs - startedMs > tagCheckMs)
        return this.#run(name, hosts, [], options)
    }
    if (options.pull.hasSecondEntry) this.#last.set(keyOf(name), { endedMs, attempts, ...options })
    const host = hostWithPage(attempts)
    return 'page' in result && host && (await this.#requests.sendsPageToContainerd(name, host, tagCheckMs))
      ? { ...result, isPageProbed: true }
      : result
  }

  /** Call when containerd requests a name at the second entry. */
  pullFailed(name: TagName): void {
    const { endpoints, clock } = this.#parts
    const last = this.#last.get(keyOf(name))
    if (last === undefined || clock.monotonicMs() - last.endedMs > maxPullMs) return
    this.#last.delete(keyOf(name))
    const { endedMs: startedMs, attempts, stopsAtLogin, pull } = last
    const durationMs = clock.monotonicMs() - startedMs
    const isUnprobed = attempts.some(({ finding }) => finding === 'unknown')
    for (const attempt of attempts.filter((one) => !hasResponse(one))) {
      const { endpoint, host, steps, hasRoute, finding } = attempt
      const failure = { type: 'pull-failed', startedMs, steps, outweighsProbes: !isUnprobed } as const
      if (isUnprobed) endpoints.report(endpoint, { ...failure, isWatched: hasRoute })
      else if (
        (finding === 'responded' || finding === 'failed') &&
        durationMs >= briefMs &&
        !isUnconnected(attempt)
      )
        // Containerd may have lost its time at another host, so Starling must see the same difference between a probe and the pull.
        void this.#requests.respondsLikeToProbe(name, host).then((responds) => {
          if (responds && !hasResponse(attempt)) endpoints.report(endpoint, { ...failure, isWatched: true })
        })
    }
    // The token service may be silent, which the next pulls should know.
    if (!isUnprobed && stopsAtLogin && durationMs > tagCheckMs) void this.check(name, { pull })
  }

  /** Evaluates the attempts after each change. Their requests continue after the result. */
  async #run(name: TagName, hosts: readonly UpstreamHost[], attempts: Running[], options: TagCheckOptions) {
    const { endpoints, clock } = this.#parts
    let change = Promise.withResolvers<void>()
    const changed = () => change.resolve()
    const startedMs = clock.monotonicMs()
    let isOverdue = false
    using _deadline = setTimeout(() => {
      isOverdue = true
      changed()
    }, tagCheckMs)
    using _stall = setTimeout(() => {
      if ((options.pull || options.followsPull) && attempts.some(isNewStall))
        this.#events.emit('stall', name.registry)
    }, stallMs)
    const usesProbes = options.pull !== undefined || options.hint !== undefined
    const resultOf = usesProbes ? pullResult : ownResult
    const endsSearch = options.stopsAtLogin ? mayServe : isFinal
    for (;;) {
      const isBusy = attempts.some(({ response, isStalled }) => response === undefined && !isStalled)
      const isFound = attempts.some(({ response }) => response && endsSearch(response))
      const next = isFound ? undefined : hosts[attempts.length]
      // Several stalled hosts must not add up their head starts.
      if (next && (!isBusy || clock.monotonicMs() - startedMs > headStartMs)) {
        attempts.push(this.#start(name, next, next === hosts.at(-1), options, changed))
        continue
      }
      const mayEnd = next === undefined && (!isBusy || isFound || isOverdue)
      const result = mayEnd ? resultOf(name.registry, attempts, isOverdue) : undefined
      if (result !== undefined) return result
      change = Promise.withResolvers()
      for (const attempt of attempts)
        if (usesProbes && !attempt.isWatched && needsProbe(attempt, mayEnd)) {
          attempt.isWatched = true
          const found = (finding: Finding) => {
            // That failure has cancelled the probe, although the host may serve containerd.
            if (finding === 'own-failure' && (hasResponse(attempt) || !isOverdue)) attempt.isWatched = false
            else attempt.finding = finding === 'own-failure' ? 'failed' : finding
            changed()
          }
          if (options.hint && attempt.isConnected) found('unknown')
          else if (hasResponse(attempt)) void endpoints.probeOnce(attempt.endpoint).then(found)
          else
            endpoints.watch(
              { isBusy: () => this.#isBusy(attempt), ...attempt.endpoint },
              attempt.steps,
              found,
            )
        }
      await change.promise
    }
  }

  /** A cache responds at its API root without its upstream. A host that Starling has never reached is not worth that wait. */
  async #isBusy(attempt: Running): Promise<boolean> {
    const { endpoint, host, response, isConnected, hasRoute } = attempt
    if (endpoint.isHinted || response !== undefined || !(isConnected || hasRoute)) return false
    const root = await upTo(rootMs, probeRoot(this.#parts.session, host))
    attempt.isBusy = root !== undefined && isFromRegistry(root.status)
    return attempt.isBusy
  }

  #start(name: TagName, host: UpstreamHost, isLast: boolean, options: TagCheckOptions, changed: () => void) {
    const { endpoints, session } = this.#parts
    const endpoint = this.#requests.endpointOf(name, host, purposeOf(options))
    const state = endpoints.stateOf(endpoint)
    const hasRoute = session.hasReached(host)
    const attempt: Running = {
      endpoint,
      host,
      wasResponsive: state === 'responsive',
      hasRoute,
      steps: 0,
      isStalled: state === 'silent',
    }
    // A response about the hint's name would end the wait of a pull whose own repository hangs.
    if (options.hint && state !== 'responsive') return { ...attempt, isStalled: true }
    if (state === 'silent' && !options.pull) attempt.finding = state
    const update = (facts: Partial<Attempt>) => {
      Object.assign(attempt, facts)
      changed()
    }
    const stall = setTimeout(update, headStartMs, { isStalled: true })
    const needsOnlyLogin = options.stopsAtLogin === true && state === 'responsive'
    // If this host fails after its login, containerd tries the next one. A web site there would end the pull before the second entry.
    const testsLogin = needsOnlyLogin && options.findsPages === true && !isLast
    void this.#requests
      .request(name, host, attempt, {
        stopsAtLogin: needsOnlyLogin && !testsLogin,
        testsLogin,
        isBackground: options.hint !== undefined,
        // Without a second entry, this request replaces containerd's own.
        ignoresPause: options.pull?.hasSecondEntry === false,
        maxAgeMs: options.followsPull ? limitDoubtMs : undefined,
        onStep() {
          stall.refresh()
          update({ isStalled: false, hasRoute: true })
        },
      })
      .then(() => {
        clearTimeout(stall)
        changed()
      })
    return attempt
  }
}

const undecided = (problem: string): TagCheck => ({ state: 'undecided', problem })
