import { retryDelayMs } from '../../base/core/backoff.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Logger, Metrics, Rng, Service, Subscribable } from '../../base/core/ports.ts'
import { identityOfServer, serverOf } from '../trust/cluster-changes.ts'
import { mergeStates } from '../trust/cluster-merge.ts'
import type { Identity } from '../trust/identity.ts'
import { isRevocation } from '../trust/join-refusal.ts'
import type { StateAnswer } from './api.ts'
import { createSupervisorClient } from './client.ts'
import type { ClusterStore } from './cluster-store.ts'
import { hashOf } from './published-view.ts'
import type { ServerCertificateSet } from './server-certificates.ts'
import type { SupervisorService } from './supervisor-service.ts'
import { pause, waitForChange } from './waiting.ts'

const pullTimeoutMs = 60_000
const retryBackoff = { firstMs: 500, maxMs: 15_000 }
const maxOutMs = 3_600_000

export interface ReplicatorOptions {
  readonly store: ClusterStore
  readonly certificates: Subscribable<ServerCertificateSet>
  readonly service: Pick<SupervisorService, 'addAcknowledged'>
  /** The identity that this server proves to other servers. */
  readonly identity: Identity
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
}

export interface Replicator extends Service {
  /** Returns one message for each server that rejects this server or is rejected by it. */
  problems(): readonly string[]
  /** Whether another server reported this server as revoked and has not accepted a request since. */
  isRevokedByServer(): boolean
}

/** Long-polls every other server and merges its state, so that all servers converge. */
export function createReplicator(options: ReplicatorOptions): Replicator {
  const { store, certificates, service, identity, rng, log, metrics } = options
  const stopping = new AbortController()
  const pulls = new Map<string, Promise<void>>()
  /** Rejection messages by server name. Unreachable servers are not listed. */
  const refusals = new Map<string, string>()
  const revokedBy = new Set<string>()
  let unsubscribe: (() => void) | undefined
  /** A revoked or forgotten server still has the CA keys, so it must be excluded explicitly. */
  const isExcluded = (name: string) => serverOf(store.current(), name) === undefined

  /** Replicates from one server until a request fails, the server is removed or the credentials change. */
  async function pullFrom(name: string, url: string): Promise<void> {
    const { client, serverCaPem } = certificates.current()
    const revocations = Object.values(store.current().revocations)
    const expected = identityOfServer(store.current(), name)
    if (expected === undefined)
      throw new StarlingError(
        'SERVER_UNTRUSTED',
        `the server ${name} has no registered identity; join it again`,
      )
    const isSame = () =>
      certificates.current().client === client && identityOfServer(store.current(), name) === expected
    const trusted = { anchors: [serverCaPem], revocations, expected }
    using peer = createSupervisorClient({ url, client, identity, ...trusted })
    let tag: string | undefined
    while (!stopping.signal.aborted && isSame() && !isExcluded(name)) {
      const query: string = tag === undefined ? '' : `?tag=${encodeURIComponent(tag)}`
      const answer: StateAnswer = await peer.call('GET', `/v1/servers/state${query}`, {
        timeoutMs: pullTimeoutMs,
        signal: stopping.signal,
      })
      if (isExcluded(name)) return
      refusals.delete(name)
      revokedBy.delete(name)
      await mergeResponse(answer)
      if (tag === undefined) log.info({ server: name, url }, 'replicating from another server')
      metrics.count('starling_supervisor_state_pulls_total', { outcome: 'answered' })
      tag = answer.tag
    }
  }

  async function waitUntilReadmitted(name: string): Promise<void> {
    refusals.delete(name)
    revokedBy.delete(name)
    log.warn({ server: name }, 'stopped replicating from a server that was revoked or forgotten')
    while (isExcluded(name) && !stopping.signal.aborted) {
      await waitForChange((wake) => store.subscribe(wake), maxOutMs, stopping.signal)
    }
  }

  async function mergeResponse(answer: StateAnswer): Promise<void> {
    const theirs = answer.state
    if (theirs !== undefined) {
      await store.update((ours) => {
        const merged = mergeStates(ours, theirs)
        return hashOf(merged) === hashOf(ours) && merged.clock === ours.clock ? ours : merged
      })
    }
    service.addAcknowledged(answer.acknowledged)
  }

  async function follow(name: string): Promise<void> {
    let failures = 0
    while (!stopping.signal.aborted) {
      if (isExcluded(name)) {
        await waitUntilReadmitted(name)
        continue
      }
      const urls = store.current().servers[name]?.urls ?? []
      for (const url of urls) {
        try {
          await pullFrom(name, url)
          failures = 0
        } catch (error) {
          if (stopping.signal.aborted) return
          metrics.count('starling_supervisor_state_pulls_total', { outcome: 'failed' })
          failures += 1
          const isRefusal = !(error instanceof StarlingError) || error.code !== 'SERVER_UNREACHABLE'
          if (isRefusal) refusals.set(name, describeError(error))
          if (isRevocation(error)) revokedBy.add(name)
          const line = { server: name, url, reason: describeError(error) }
          if (failures === 1) log.warn(line, 'cannot replicate from another server')
        }
      }
      await pause(retryDelayMs(failures, retryBackoff, rng), stopping.signal)
    }
  }

  function followAll(): void {
    for (const name of Object.keys(store.current().servers)) {
      if (name !== store.name && !pulls.has(name) && !isExcluded(name)) pulls.set(name, follow(name))
    }
  }

  return {
    problems: () =>
      [...refusals].map(([name, reason]) => `cannot replicate from the server ${name}: ${reason}`),
    isRevokedByServer: () => revokedBy.size > 0,
    async start() {
      unsubscribe = store.subscribe(followAll)
      followAll()
    },
    async stop() {
      unsubscribe?.()
      stopping.abort()
      await Promise.all(pulls.values())
    },
  }
}
