import { hash } from 'node:crypto'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { KeepConfig } from '../../base/core/config.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { restartMs } from './plan/memory.ts'

/** A server announces this mark while it has rules. Its value is `revisionOf` them. */
export const rulesMark = (registry: string): CatalogMark => ({
  registry,
  repository: 'starling/keep',
  text: 'rules',
})

export const revisionOf = (rules: KeepConfig): number =>
  Number.parseInt(hash('sha256', JSON.stringify(rules)).slice(0, 10), 16)

export interface ServerRulesOptions {
  /** The live servers in a fixed order, each with the revision that it announces. */
  readonly servers: () => readonly { readonly peerId: PeerId; readonly revision: number | undefined }[]
  readonly request: (server: PeerId) => Promise<KeepConfig | undefined>
  readonly clock: Clock
}

/** Follows the `keep` rules of a cluster's servers, which apply to agents too. They stay in force while all servers are down. */
export class ServerRules {
  current: KeepConfig | undefined
  isKnown = false
  readonly #options: ServerRulesOptions
  #revision: number | undefined
  /** Since when the live servers have announced no rules. */
  #absentMs = Infinity

  constructor(options: ServerRulesOptions) {
    this.#options = options
  }

  /** Never rejects. */
  async refresh(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    const servers = this.#options.servers()
    const source = servers.find(({ revision }) => revision !== undefined)
    this.#absentMs = source === undefined && servers.length > 0 ? Math.min(this.#absentMs, nowMs) : Infinity
    if (this.isKnown && source?.revision === this.#revision) return
    const rules = source && (await this.#options.request(source.peerId).catch(() => undefined))
    if (rules === undefined && nowMs - this.#absentMs < restartMs) return
    this.current = rules
    this.isKnown = true
    this.#revision = source?.revision
  }
}
