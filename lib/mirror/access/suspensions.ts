// A registry's refusal of a user's pull suspends that user's records in the repository. Refusals and later successes travel as marks.
// The nodes that keep the user's records repeat and save them, so that a suspension lasts as long as the access that it suspends.

import { join } from 'node:path'
import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Service } from '../../base/core/ports.ts'
import { Poll } from '../../base/system/poll.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { RepositoryName } from './rules/image-access.ts'

const repeatIntervalMs = 2_000
const maxEntries = 4_096

/** A namespace with one set of pull secrets, in one repository. */
export interface Account extends RepositoryName {
  readonly userId: string
}

/** `value` is twice the time in milliseconds, plus 1 for a success. The highest value of an account is the current one. */
export interface AccountEvent extends Account {
  readonly value: number
}

const isRefusal = (value: number) => value % 2 === 0
const keyOf = ({ registry, repository, userId }: Account) => `${registry}/${repository} ${userId}`
const place = (kind: string, { registry, repository, userId }: Account): CatalogMark => ({
  registry,
  repository: 'starling/refusals',
  text: `${kind} ${repository} ${userId}`,
})
const textOf = ({ registry, text }: CatalogMark) => `${registry} ${text}`
const refusalMark = (account: Account) => place('pulled', account)
/** Its node may still withdraw it, so no other node repeats it. */
const suspicionMark = (account: Account) => place('suspected', account)
/** Spares the nodes all further work while nothing is suspended. The repository `*` stands for any. */
const suspendedMark = (name: RepositoryName) => ({ value: 1, ...place('any', { ...name, userId: '*' }) })

export interface SuspensionsOptions {
  readonly catalog: Pick<CatalogService, 'registries' | 'markValues' | 'setMarks'>
  readonly ownPeerId: () => PeerId
  /** Whether a live node has a record of the account. */
  readonly hasRecord: (account: Account) => boolean
  /** How long a record lasts without a further use. Undefined while records are off. */
  readonly periodMs: () => number | undefined
  readonly file: Pick<StateFile<readonly AccountEvent[]>, 'load' | 'save' | 'settled'>
  readonly clock: Clock
}

export class Suspensions implements Service {
  readonly #options: SuspensionsOptions
  readonly #poll = new Poll(repeatIntervalMs, async () => this.repeat())
  /** By `keyOf`. */
  #events = new Map<string, AccountEvent>()
  #suspicions: readonly AccountEvent[] = []
  /** This node's `suspendedMark`s, by `textOf`. */
  #suspendedHere = new Set<string>()
  #ownRecords: () => readonly Account[] = () => []
  #announced = '[[],[]]'

  constructor(options: SuspensionsOptions) {
    this.#options = options
  }

  async start(): Promise<void> {
    for (const event of (await this.#options.file.load()) ?? []) this.#add(event)
    this.#announce()
    this.#poll.start()
  }

  async stop(): Promise<void> {
    await this.#poll.stop()
    await this.#options.file.settled()
  }

  /** @param list returns the accounts in this node's kept copies */
  followRecords(list: () => readonly Account[]): void {
    this.#ownRecords = list
  }

  has(account: Account): boolean {
    const value = this.#latest(account)
    return value > 0 && isRefusal(value)
  }

  /** Whether any user of the repository may be suspended. */
  hasAny(name: RepositoryName): boolean {
    const mark = suspendedMark(name)
    return this.#suspendedHere.has(textOf(mark)) || this.#valuesOf(mark).length > 0
  }

  /** Returns an event that follows all known ones, even if another node's clock is ahead. It counts once it is passed to `record`. */
  eventOf(account: Account, outcome: 'refusal' | 'success'): AccountEvent {
    const atMs = Math.max(this.#options.clock.wallMs(), this.#latest(account) / 2 + 1)
    const { registry, repository, userId } = account
    return { registry, repository, userId, value: 2 * Math.floor(atMs) + Number(outcome === 'success') }
  }

  record(event: AccountEvent): void {
    this.#add(event)
    this.#announce()
  }

  /** Replaces the refusals that count until a pod's status confirms or disproves them. A restart confirms them. */
  suspect(refusals: readonly AccountEvent[]): void {
    this.#suspicions = refusals
    this.#announce()
  }

  /** Adopts the cluster's events for the accounts that concern this node, and drops those that no record needs any more. */
  repeat(): void {
    const { catalog, hasRecord, periodMs, clock } = this.#options
    const affected = catalog.registries().filter((registry) => this.hasAny({ registry, repository: '*' }))
    const accounts = affected.length === 0 ? [] : [...this.#ownRecords(), ...this.#events.values()]
    for (const same of Map.groupBy(
      accounts,
      ({ registry, repository }) => `${registry}/${repository}`,
    ).values())
      for (const account of same[0] && this.hasAny(same[0]) ? same : [])
        this.#add({ ...account, value: Math.max(0, ...this.#valuesOf(refusalMark(account))) })
    // A pod that keeps running renews its record without a pull, so a refusal can outlast the period.
    const sinceMs = clock.wallMs() - (periodMs() ?? Infinity)
    const isNeeded = (event: AccountEvent) =>
      event.value / 2 > sinceMs || (isRefusal(event.value) && hasRecord(event))
    this.#events = new Map([...this.#events].filter(([, event]) => isNeeded(event)))
    this.#announce()
  }

  /** The values that peers announce. The catalog shows this node's own marks only after a delay. */
  #valuesOf({ registry, repository, text }: CatalogMark): number[] {
    const { catalog, ownPeerId } = this.#options
    const find = catalog.markValues(registry, repository)
    return find(text).flatMap(({ peerId, value }) => (peerId === ownPeerId() ? [] : value))
  }

  /** 0 if there is none. */
  #latest(account: Account): number {
    const key = keyOf(account)
    const announced = [refusalMark(account), suspicionMark(account)].flatMap((mark) => this.#valuesOf(mark))
    const suspected = this.#suspicions.flatMap((event) => (keyOf(event) === key ? event.value : []))
    return Math.max(this.#events.get(key)?.value ?? 0, ...announced, ...suspected)
  }

  #add(event: AccountEvent): void {
    if (event.value > (this.#events.get(keyOf(event))?.value ?? 0)) this.#events.set(keyOf(event), event)
    if (this.#events.size <= maxEntries) return
    const [oldest] = [...this.#events].sort(
      ([, a], [, b]) => Number(isRefusal(a.value)) - Number(isRefusal(b.value)) || a.value - b.value,
    )
    this.#events.delete(oldest?.[0] ?? '')
  }

  #announce(): void {
    const { catalog, file } = this.#options
    const [events, suspicions] = [[...this.#events.values()], this.#suspicions]
    const state = JSON.stringify([events, suspicions])
    if (state === this.#announced) return
    this.#announced = state
    const all = [...events, ...suspicions]
    const suspended = all
      .filter(({ value }) => isRefusal(value))
      .flatMap((name) => [suspendedMark(name), suspendedMark({ ...name, repository: '*' })])
    this.#suspendedHere = new Set(suspended.map(textOf))
    catalog.setMarks(
      [
        ...events.map((event) => ({ ...refusalMark(event), value: event.value })),
        ...suspicions.map((event) => ({ ...suspicionMark(event), value: event.value })),
        ...suspended,
      ],
      'refusals',
    )
    void file.save(() => all)
  }
}

export function suspensionsFile(dataDir: string, log: Logger): StateFile<readonly AccountEvent[]> {
  const isEvent = ({ registry, repository, userId, value }: AccountEvent) =>
    [registry, repository, userId].every((text) => typeof text === 'string') && Number.isSafeInteger(value)
  const format = {
    what: 'refused pulls',
    maxSizeBytes: 2 * maxEntries * 1_024,
    encode: (events: readonly AccountEvent[]) => `${JSON.stringify({ version: 1, events })}\n`,
    decode(bytes: Buffer): readonly AccountEvent[] {
      const { version, events } = JSON.parse(bytes.toString('utf8'))
      if (version !== 1 || !Array.isArray(events) || !events.every(isEvent))
        throw new Error('the file is malformed or has an unknown version')
      return events
    },
  }
  return new StateFile(join(dataDir, 'refused-pulls'), format, log)
}
