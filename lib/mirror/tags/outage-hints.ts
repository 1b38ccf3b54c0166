// A hint only starts a node's own checks. It travels as a mark.

import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import { affects } from '../../base/core/changes.ts'
import type { CatalogService, MembershipService, TagName } from '../../base/core/cluster.ts'
import type { Clock, Metrics, Rng, Service } from '../../base/core/ports.ts'
import type { ClusterBuilds } from './cluster-builds.ts'
import { HintRounds } from './hint-rounds.ts'
import { PacedChecks } from './paced-checks.ts'

const repository = 'starling/hints'
/** The texts of the marks. A mark's value is its time. */
const kinds = ['stall', 'recovery'] as const
type Kind = (typeof kinds)[number]

/** A mark is withdrawn after this time. */
const markMs = 20_000
/** An outage that lasts repeats its hint at this interval, which is well below `silenceTiming.hintMs`. */
const renewalMs = 120_000
const jitterPerNodeMs = 3
const maxJitterMs = 3_000
/** Limits the search for a name that is no import. */
const maxNames = 256

export interface OutageHintsOptions {
  readonly catalog: Pick<CatalogService, 'eachTag' | 'markValues' | 'setMarks' | 'onChanged'>
  readonly membership: Pick<MembershipService, 'self' | 'members'>
  readonly builds: Pick<ClusterBuilds, 'imports'>
  readonly upstream: Pick<UpstreamReach, 'checkTag' | 'recheck'>
  readonly client: Pick<RegistryClient, 'events'>
  /** The registries for whose silence a pull would wait. */
  readonly registries: () => readonly string[]
  readonly clock: Clock
  readonly rng: Rng
  readonly metrics: Metrics
}

/** Checks all registries in use when one stalls or recovers on any node, so that their waits run concurrently. */
export class OutageHints implements Service {
  readonly #options: OutageHintsOptions
  readonly #rounds: Readonly<Record<Kind, HintRounds>>
  readonly #checks: PacedChecks
  readonly #withdrawals = new Map<Kind, NodeJS.Timeout>()
  /** The peers' current marks, by registry and kind. */
  readonly #seen = new Map<string, ReadonlySet<string>>()
  readonly #subscriptions = new DisposableStack()
  /** Earlier marks start no check, because a node that has stopped cannot withdraw its own. */
  readonly #sinceMs: number

  constructor(options: OutageHintsOptions) {
    const { membership, upstream, clock, rng, metrics } = options
    this.#options = options
    this.#sinceMs = Math.floor(clock.wallMs())
    this.#checks = new PacedChecks((registry) => this.#check(registry), clock)
    const roundsOf = (kind: Kind, check: () => void) =>
      new HintRounds({
        clock,
        jitterMs: () => rng.next() * Math.min(maxJitterMs, jitterPerNodeMs * membership.members().length),
        run: (source) => {
          metrics.count('starling_outage_hints_total', { kind })
          if (source !== undefined) this.#announce(kind, source)
          check()
        },
      })
    this.#rounds = {
      stall: roundsOf('stall', () => this.#checks.add(options.registries())),
      recovery: roundsOf('recovery', () => upstream.recheck()),
    }
  }

  async start(): Promise<void> {
    const { client, catalog } = this.#options
    const { stall, recovery } = this.#rounds
    const on = (event: Kind | 'silence', listener: (registry: string) => void) => {
      client.events.on(event, listener)
      this.#subscriptions.defer(() => client.events.off(event, listener))
    }
    on('stall', (registry) => stall.request(registry))
    on('silence', (registry) => stall.request(registry, renewalMs))
    on('recovery', (registry) => recovery.request(registry))
    this.#subscriptions.defer(
      catalog.onChanged((registry, changed) => affects(changed, [repository]) && this.#read(registry)),
    )
  }

  async stop(): Promise<void> {
    this.#subscriptions.dispose()
    this.#checks.cancel()
    for (const kind of kinds) {
      this.#rounds[kind].cancel()
      clearTimeout(this.#withdrawals.get(kind))
    }
  }

  /** Call regularly while an outage is declared. Every node has the declaration, so none announces it. */
  declared(isNew: boolean): void {
    this.#rounds.stall.request(undefined, isNew ? undefined : renewalMs)
  }

  #announce(kind: Kind, registry: string): void {
    const { catalog, clock } = this.#options
    const group = `${kind} hints`
    catalog.setMarks([{ registry, repository, text: kind, value: Math.floor(clock.wallMs()) }], group)
    clearTimeout(this.#withdrawals.get(kind))
    this.#withdrawals.set(kind, setTimeout(() => catalog.setMarks([], group), markMs).unref())
  }

  #read(registry: string): void {
    const { catalog, membership } = this.#options
    const marksOf = catalog.markValues(registry, repository)
    for (const kind of kinds) {
      const key = `${registry} ${kind}`
      const marks = marksOf(kind)
        .filter(({ peerId, value }) => peerId !== membership.self().record.peerId && value >= this.#sinceMs)
        .map(({ peerId, value }) => `${peerId} ${value}`)
      if (marks.some((mark) => !this.#seen.get(key)?.has(mark))) this.#rounds[kind].request(undefined)
      if (marks.length > 0) this.#seen.set(key, new Set(marks))
      else this.#seen.delete(key)
    }
  }

  async #check(registry: string): Promise<void> {
    const name = this.#nameIn(registry)
    if (name !== undefined) await this.#options.upstream.checkTag(name, { hint: true, stopsAtLogin: true })
  }

  /**
   * A held image leads to the same endpoints as a pull, unless an import defines its tag. A cache serves its digest without a request
   * to its own upstream.
   */
  #nameIn(registry: string): TagName | undefined {
    const { catalog, builds } = this.#options
    const held = Iterator.from(catalog.eachTag(registry))
      .take(maxNames)
      .find(
        ({ repository, tag, digest }) =>
          builds.imports({ registry, repository, tag: tag || digest }).length === 0,
      )
    return held && { registry, repository: held.repository, tag: held.digest }
  }
}
