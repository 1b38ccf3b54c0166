import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type { Clock, Logger, Service, Subscribable } from '../../base/core/ports.ts'
import { createValue } from '../../base/core/value.ts'
import { Poll } from '../../base/system/poll.ts'
import { issueClientCertificate, issueServingCertificate } from '../trust/certificates.ts'
import type { AuthorityEntry } from '../trust/cluster-state.ts'
import type { ClusterStore } from './cluster-store.ts'
import { validityUnder } from './issuer.ts'
import { renewalDueMs } from './renewal.ts'

const pollIntervalMs = 60_000

/** A server's certificates for serving port 9345 and for calling other servers. The keys exist only in memory. */
export type ServerCertificateSet = Pick<CredentialSet, 'serving' | 'client' | 'serverCaPem' | 'clientCaPem'>

export type ServerCertificates = Subscribable<ServerCertificateSet> & Service

export interface ServerCertificatesOptions {
  readonly store: ClusterStore
  /** IP addresses and host names to include in the serving certificate. */
  readonly hosts: readonly string[]
  readonly lifetimeMs: () => number
  readonly clock: Clock
  readonly log: Logger
}

/** Issues a server's own certificates at startup, when the CA changes and after two thirds of their lifetime. */
export async function createServerCertificates(
  options: ServerCertificatesOptions,
): Promise<ServerCertificates> {
  const { store, hosts, lifetimeMs, clock, log } = options
  let authority: AuthorityEntry = store.current().authority
  const value = createValue(await issue(authority))
  let unsubscribe: (() => void) | undefined

  async function issue({ serverCa, clientCa, serverCaPem, clientCaPem }: AuthorityEntry) {
    const subject = { nodeName: store.name, addresses: hosts, peerId: undefined, server: true }
    const terms = (caPem: string) => validityUnder(caPem, lifetimeMs(), clock)
    return {
      serving: await issueServingCertificate(serverCa, subject, terms(serverCa.certPem)),
      client: await issueClientCertificate(clientCa, store.name, terms(clientCa.certPem), { server: true }),
      serverCaPem,
      clientCaPem,
    }
  }

  const isDue = () => clock.wallMs() >= renewalDueMs([value.current().serving.certPem], 0).dueMs

  const poll = new Poll(pollIntervalMs, async () => {
    const wanted = store.current().authority
    if (wanted === authority && !isDue()) return
    try {
      value.set(await issue(wanted))
      authority = wanted
      log.info({ audit: 'issued', kind: 'server-own' }, "audit: renewed this server's certificates")
    } catch (error) {
      log.error({ error: describeError(error) }, 'this server could not renew its own certificates')
    }
  })

  return {
    current: value.current,
    subscribe: value.subscribe,
    async start() {
      unsubscribe = store.subscribe(() => void poll.now())
      poll.start()
    },
    async stop() {
      unsubscribe?.()
      await poll.stop()
    },
  }
}
