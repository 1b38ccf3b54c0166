import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { type BootKeyKind, bootCommonNames } from '../../../base/core/boot-entry.ts'
import { describeError, systemErrorCode } from '../../../base/core/errors.ts'
import { plainHost } from '../../../base/core/host-rates.ts'
import { readCertificates, subjectOf } from '../../../cluster/trust/certificate-chain.ts'
import type { ClientAuthentication } from '../../../cluster/trust/client-check.ts'
import type { RegistryHandler } from '../handlers/handler.ts'
import type { RegistryServices } from '../handlers/services.ts'
import { RegistryServer, type RegistryServerOptions } from '../http/server.ts'
import type { BootEvent, BootListening } from '../threads/messages.ts'
import { BootGate } from './boot-gate.ts'

/** Each kind of event reaches the main thread at most once in this time. */
const eventIntervalMs = 1000

export interface BootListenerOptions extends Omit<RegistryServerOptions, 'credentials' | 'onRequest'> {
  readonly handler: RegistryHandler
  readonly services: RegistryServices
  readonly onEvent: (event: BootEvent) => void
}

/** One worker's listener for new nodes. It shares neither certificates nor connection limits with the listener for members. */
export class BootListener {
  readonly server: RegistryServer
  readonly #options: BootListenerOptions
  readonly #reportedMs = new Map<BootEvent['kind'], number>()
  #accepted: readonly X509Certificate[] = []

  constructor(listening: BootListening, options: BootListenerOptions) {
    const { limits, services, handler } = options
    this.#options = options
    const gate = new BootGate(services, listening.awayUntilMs)
    this.server = new RegistryServer({
      ...options,
      credentials: listening.credentials,
      onRequest: (request, response, client) =>
        handler.handle(request, response, client, (exchange, blob) => gate.admit(exchange, blob)),
      // Each connection can have one pending lookup, and a worker allows `maxConnections` pending lookups for all of its listeners
      // together. New nodes get only half as many connections, so that they cannot use up that limit.
      limits: { ...limits, maxConnections: Math.ceil(limits.maxConnections / 2) },
      foreignClients: {
        check: (socket) => this.#check(socket),
        handshakeFailed: (error, socket) => {
          // Containerd sends this alert if its CA is not ours, or if the certificate lacks the address that it uses.
          if (systemErrorCode(error)?.endsWith('ALERT_BAD_CERTIFICATE'))
            this.#report('untrusted', addressOf(socket))
        },
      },
    })
    this.update(listening)
  }

  /** Never rejects. */
  async listen({ endpoints }: BootListening): Promise<void> {
    await this.server.listen(endpoints, { reusePort: true }).catch((error: unknown) => {
      this.#options.onEvent({ kind: 'unbound', detail: describeError(error) })
    })
  }

  /** Open connections are checked against the new list at their next request. */
  update({ credentials, clientsPem }: BootListening): void {
    this.#accepted = readCertificates(clientsPem)
    this.server.setCredentials(credentials)
  }

  /** The handshake has shown that the boot CA has issued the certificate. It is accepted only while it is also listed. */
  #check(socket: TLSSocket): ClientAuthentication {
    const raw = socket.authorized ? socket.getPeerX509Certificate()?.raw : undefined
    const listed = raw && this.#accepted.find((certificate) => certificate.raw.equals(raw))
    const name = listed && subjectOf(listed)
    const boot = (Object.keys(bootCommonNames) as BootKeyKind[]).find(
      (kind) => bootCommonNames[kind] === name,
    )
    if (
      listed === undefined ||
      boot === undefined ||
      this.#options.clock.wallMs() > listed.validToDate.getTime()
    ) {
      this.#report('revoked', addressOf(socket))
      return { ok: false, reason: 'the boot key was revoked or has expired', isRevoked: true, isBoot: true }
    }
    const bearer = { name: `${name} ${addressOf(socket)}`, notBeforeMs: listed.validFromDate.getTime() }
    return { ok: true, bearer, isServer: false, boot }
  }

  #report(kind: BootEvent['kind'], detail: string): void {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs - (this.#reportedMs.get(kind) ?? Number.NEGATIVE_INFINITY) < eventIntervalMs) return
    this.#reportedMs.set(kind, nowMs)
    this.#options.onEvent({ kind, detail })
  }
}

const addressOf = ({ remoteAddress }: TLSSocket) => plainHost(remoteAddress ?? 'an unknown address')
