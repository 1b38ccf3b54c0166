// An operator's statement that a registry is down. It travels as a mark, which every node repeats and saves, so that it outlasts any of them.

import { join } from 'node:path'
import { advice } from '../../base/core/advice.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { Clock, Logger, Service } from '../../base/core/ports.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { Poll } from '../../base/system/poll.ts'
import { StateFile } from '../../base/system/state-file.ts'

export const maxDeclaredMs = 7 * 86_400_000
const repeatIntervalMs = 2_000
/** A declaration from a node whose clock is further ahead does not count. */
const maxSkewMs = 300_000
const maxRegistries = 1_024

/** A mark's value has the start in seconds, followed by 16 bits of duration in this unit. The highest value is the current one. */
const unitMs = 10_000
const durations = 2 ** 16
const startMsOf = (value: number) => Math.floor(value / durations) * 1000
const endMsOf = (value: number) => startMsOf(value) + (value % durations) * unitMs
const place = { repository: 'starling/outages', text: 'declared down' }

export interface DeclaredOutage {
  readonly registry: string
  readonly until: string
}

type Values = Readonly<Record<string, number>>

export interface DeclaredOutagesOptions {
  readonly catalog: Pick<CatalogService, 'registries' | 'markValues' | 'setMarks'>
  readonly isEnabled: () => boolean
  /** Called every few seconds while any outage is declared. */
  readonly whileDeclared?: (isNew: boolean) => void
  readonly file: Pick<StateFile<Values>, 'load' | 'save' | 'settled'>
  readonly clock: Clock
}

export class DeclaredOutages implements Service {
  readonly #options: DeclaredOutagesOptions
  readonly #poll = new Poll(repeatIntervalMs, async () => this.repeat())
  #values = new Map<string, number>()
  #saved = '{}'

  constructor(options: DeclaredOutagesOptions) {
    this.#options = options
  }

  async start(): Promise<void> {
    this.#values = new Map(Object.entries((await this.#options.file.load()) ?? {}))
    this.repeat()
    this.#poll.start()
  }

  async stop(): Promise<void> {
    await this.#poll.stop()
    await this.#options.file.settled()
  }

  /** Whether a declaration could have any effect. */
  get isEnabled(): boolean {
    return this.#options.isEnabled()
  }

  has(registry: string): boolean {
    const value = this.#latest(registry)
    return value % durations > 0 && this.#options.clock.wallMs() < endMsOf(value)
  }

  list(): DeclaredOutage[] {
    return this.#options.catalog
      .registries()
      .filter((registry) => this.has(registry))
      .map((registry) => ({ registry, until: new Date(endMsOf(this.#latest(registry))).toISOString() }))
  }

  /** Replaces any earlier declaration. A duration of 0 ends it. */
  async declare(registry: string, forMs: number): Promise<void> {
    const { clock, file } = this.#options
    const startMs = Math.max(clock.wallMs(), startMsOf(this.#latest(registry)) + 1000)
    const units = Math.ceil(Math.min(forMs, maxDeclaredMs) / unitMs)
    this.#values.set(registry, Math.floor(startMs / 1000) * durations + units)
    this.repeat()
    await file.settled()
  }

  /** Adopts the cluster's declarations. One that has ended is repeated too, until none that it replaces can still be valid. */
  repeat(): void {
    const { catalog, file, isEnabled, whileDeclared } = this.#options
    // If this node forgot the end of a declaration, a peer that has missed it could revive the declaration later.
    if (!isEnabled()) return
    const registries = [...new Set([...this.#values.keys(), ...catalog.registries()])]
    const entries = registries.map((registry) => [registry, this.#latest(registry)] as const)
    this.#values = new Map(entries.filter(([, value]) => value > 0).slice(0, maxRegistries))
    const values = Object.fromEntries(this.#values)
    const isNew = JSON.stringify(values) !== this.#saved
    if (this.#values.keys().some((registry) => this.has(registry))) whileDeclared?.(isNew)
    if (!isNew) return
    this.#saved = JSON.stringify(values)
    catalog.setMarks(
      [...this.#values].map(([registry, value]) => ({ registry, value, ...place })),
      'outages',
    )
    void file.save(() => values)
  }

  problems(): Problem[] {
    return this.list().map(({ registry, until }) => ({
      ...problem(
        'OUTAGE_DECLARED',
        `${registry} is declared down until ${until}: if a pull fails there, ${advice.either({ pod: 'a namespace gets the private builds that it has run', host: 'the cluster serves private images too' })}`,
        `once the registry works, run ${advice.command(`outage ${registry} --end`)}`,
      ),
      registry,
    }))
  }

  /** 0 if there is none. */
  #latest(registry: string): number {
    const { catalog, isEnabled, clock } = this.#options
    if (!isEnabled()) return 0
    const announced = catalog.markValues(registry, place.repository)(place.text)
    const isValid = (value: number) => {
      const ageMs = clock.wallMs() - startMsOf(value)
      return ageMs > -maxSkewMs && ageMs < maxDeclaredMs
    }
    const values = [this.#values.get(registry) ?? 0, ...announced.map(({ value }) => value)]
    return Math.max(0, ...new Set(values.filter(isValid)))
  }
}

export function declarationsFile(dataDir: string, log: Logger): StateFile<Values> {
  const format = {
    what: 'declared outages',
    maxSizeBytes: maxRegistries * 512,
    encode: (registries: Values) => `${JSON.stringify({ version: 1, registries })}\n`,
    decode(bytes: Buffer): Values {
      const { version, registries } = JSON.parse(bytes.toString('utf8'))
      if (version !== 1 || !isObject(registries) || !Object.values(registries).every(Number.isSafeInteger))
        throw new Error('the file is malformed or has an unknown version')
      return registries as Values
    },
  }
  return new StateFile(join(dataDir, 'declared-outages'), format, log)
}
