import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { nodeOf, withNode, withServer } from '../trust/cluster-changes.ts'
import { type ClusterState, isClosedName, isRevoked, type NodeEntry } from '../trust/cluster-state.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'
import { readTokenSecret, type TokenUsage } from '../trust/join-token.ts'
import { type Bearer, earliestNotBeforeMs, isRevokedBearer } from '../trust/revocation-list.ts'
import { hashSecret, type SecretHash, saltSizeBytes, verifySecret } from '../trust/secret-hash.ts'
import { encryptWithToken, stateNonceSizeBytes, stateSaltSizeBytes } from '../trust/state-encryption.ts'
import {
  certificateAddresses,
  comparableHost,
  hostsOf,
  isServerUrl,
  memberEndpoints,
} from './address-checks.ts'
import type {
  JoinRequest,
  KeyProof,
  NodeAddresses,
  RenewRequest,
  SealedAnswer,
  ServerJoinRequest,
  SupervisorCaller,
} from './api.ts'
import type { ClusterStore } from './cluster-store.ts'
import { FailureLimits } from './failure-limits.ts'
import { issueForNode, provedPeerId } from './issuer.ts'
import { JoinQueue } from './join-queue.ts'
import { withReleasedName } from './revoke.ts'

const maxWaiting = 256

export interface EnrollmentOptions {
  readonly store: ClusterStore
  readonly lifetimeMs: () => number
  /** Whether a node has been absent long enough for another machine to take its name. */
  readonly isGone: (node: NodeEntry) => boolean
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

export interface IssuedCertificates {
  readonly servingCertificate: string
  readonly clientCertificate: string
}

/** Authorizes joins and renewals of nodes and servers. Every decision is written to the audit log. */
export class Enrollment {
  readonly #options: EnrollmentOptions
  readonly #queue = new JoinQueue(maxWaiting)
  readonly #failures: FailureLimits

  constructor(options: EnrollmentOptions) {
    this.#options = options
    this.#failures = new FailureLimits(options.clock)
  }

  /**
   * Enrolls a node that presents a join token.
   * @throws JoinRefusedError
   */
  join(request: JoinRequest, address: string): Promise<IssuedCertificates> {
    return this.#audited('join', { node: request.name, address }, () =>
      this.#guarded(address, async () => {
        const tokenId = await this.#checkToken(request.token, 'node')
        const password = await this.#checkName(request.name, request.password, 'agent')
        const binding = { password, role: 'agent', tokenId } as const
        const issued = await this.#issue(request.name, request, address, binding)
        return { ...issued, fields: { ...issued.fields, tokenId } }
      }),
    )
  }

  /**
   * Enrolls this server's own node, which needs no token.
   * @throws JoinRefusedError `name-taken`
   */
  joinSelf(request: Omit<JoinRequest, 'token'>): Promise<IssuedCertificates> {
    return this.#audited('join', { node: request.name }, () =>
      this.#queue.take(async () => {
        const password = await this.#checkName(request.name, request.password, 'server')
        return this.#issue(request.name, request, '', { password, role: 'server' })
      }),
    )
  }

  /**
   * Renews the certificates of an authenticated node.
   * @throws JoinRefusedError
   */
  renew(request: RenewRequest, caller: SupervisorCaller): Promise<IssuedCertificates> {
    return this.#audited('renew', { node: caller.name, address: caller.address }, async () => {
      const known = this.member({ name: caller.name })
      if (provedPeerId(caller.name, request) !== known.peerId) {
        throw new JoinRefusedError('identity', `the name ${caller.name} belongs to another identity`)
      }
      return this.#issue(caller.name, request, caller.address, known)
    })
  }

  /**
   * Enrolls an additional server and returns the encrypted cluster state, including all keys.
   * @throws JoinRefusedError
   */
  joinServer(
    request: ServerJoinRequest,
    address: string,
    identity: PeerId | undefined,
  ): Promise<SealedAnswer> {
    const { store } = this.#options
    const { name, urls } = request
    return this.#audited('server', { node: name, address, urls }, () =>
      this.#guarded(address, async () => {
        const tokenId = await this.#checkToken(request.token, 'server')
        const password = await this.#checkName(name, request.password, 'server')
        if (identity === undefined)
          throw new JoinRefusedError(
            'identity',
            `the server ${name} did not prove its identity`,
            'upgrade Starling on that server',
          )
        this.#refuseIdentity(name, identity)
        if (name === store.name)
          throw new JoinRefusedError('name-taken', `the name ${name} is used by the server being joined`)
        if (urls.length === 0 || !urls.every(isServerUrl)) {
          throw new JoinRefusedError(
            'malformed',
            'the joining server must advertise URLs of the form https://host:port',
          )
        }
        const state = await store.update((before) => {
          const node = {
            password,
            peerId: identity,
            role: 'server',
            p2p: nodeOf(before, name)?.p2p ?? [],
            tokenId,
          } as const
          const facts = { urls, peerId: identity }
          return withServer(withNode(before, name, node, store.name), name, facts, store.name)
        })
        const at = { salt: randomBytes(stateSaltSizeBytes), nonce: randomBytes(stateNonceSizeBytes) }
        const sealed = encryptWithToken(request.token, Buffer.from(JSON.stringify(state)), at)
        const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64')
        const result = { salt: base64(at.salt), nonce: base64(at.nonce), sealed: base64(sealed) }
        return { result, fields: { tokenId } }
      }),
    )
  }

  /**
   * Rejects a revoked certificate, even if its name now belongs to another machine. Unknown names pass, because user
   * certificates do not correspond to a node.
   * @throws JoinRefusedError `revoked`
   */
  refuseRevoked(bearer: Bearer): void {
    const { revocations } = this.#options.store.current()
    if (!isRevokedBearer(Object.values(revocations), bearer)) return
    throw new JoinRefusedError('revoked', `${bearer.name} was revoked`)
  }

  /**
   * Returns the caller's entry if the caller is a current member.
   * @throws JoinRefusedError `unknown-node`, `revoked`, `name-taken`
   */
  member({ name, peerId }: Pick<Bearer, 'name' | 'peerId'>): NodeEntry {
    const state = this.#options.store.current()
    const known = nodeOf(state, name)
    if (known === undefined) {
      throw new JoinRefusedError('unknown-node', `no node named ${name} has joined`)
    }
    this.#refuseClosed(name)
    if (peerId !== undefined && peerId !== known.peerId) {
      const message = `the name ${name} was reassigned to another machine while this node was offline`
      throw new JoinRefusedError('name-taken', message, 'set a unique node.name')
    }
    return known
  }

  #refuseClosed(name: string): void {
    if (!isClosedName(this.#options.store.current(), name)) return
    const hint = `to allow the name again, run on a server: starling node forget ${name}`
    throw new JoinRefusedError('revoked', `${name} was revoked`, hint)
  }

  #refuseIdentity(name: string, peerId: PeerId): void {
    if (!isRevoked(this.#options.store.current(), peerId)) return
    const hint = "to rejoin with a new identity, remove the trust directory from the node's dataDir"
    throw new JoinRefusedError('revoked', `the identity of ${name} is permanently revoked`, hint)
  }

  async #issue(
    name: string,
    request: KeyProof & NodeAddresses,
    address: string,
    { password, role, tokenId }: Pick<NodeEntry, 'password' | 'role' | 'tokenId'>,
  ): Promise<Audited<IssuedCertificates>> {
    const { store, lifetimeMs, clock } = this.#options
    const peerId = provedPeerId(name, request)
    this.#refuseIdentity(name, peerId)
    const foreign = namesOfServers(store.current(), name)
    const addresses = certificateAddresses(request.addresses, address, foreign)
    const p2p = memberEndpoints(request.p2p)
    const { authority, revocations } = store.current()
    const earliestMs = earliestNotBeforeMs(Object.values(revocations), name)
    const terms = { lifetimeMs: lifetimeMs(), earliestMs, clock }
    const result = await issueForNode(authority, { name, peerId, addresses }, request, terms)
    await store.update((state) => {
      const known = nodeOf(state, name)
      const isSame = known?.peerId === peerId && known.role === role && known.tokenId === tokenId
      if (isSame && isDeepStrictEqual(known.p2p, p2p)) return state
      const next = withNode(state, name, { password, peerId, role, p2p, tokenId }, store.name)
      const isDemoted = known?.role === 'server' && role === 'agent'
      return isDemoted ? withServer(next, name, { urls: [] }, store.name) : next
    })
    return { result, fields: { peerId, addresses } }
  }

  /**
   * Verifies a token and returns its ID.
   * @throws JoinRefusedError `token-wrong`, `token-expired`, `token-usage`
   */
  async #checkToken(secret: string, usage: TokenUsage): Promise<string> {
    const { store, clock } = this.#options
    const id = readTokenSecret(secret)?.id ?? ''
    const { tokens } = store.current()
    const entry = Object.hasOwn(tokens, id) ? tokens[id] : undefined
    if (!(await verifySecret(secret, entry?.secret)) || entry === undefined) {
      throw new JoinRefusedError(
        'token-wrong',
        'the token is not valid for this cluster',
        'run starling token create on a server',
      )
    }
    if (entry.expiresMs !== undefined && clock.wallMs() >= entry.expiresMs) {
      const ended = new Date(entry.expiresMs).toISOString()
      throw new JoinRefusedError(
        'token-expired',
        `the token expired at ${ended}`,
        'run starling token create on a server',
      )
    }
    // A server token is also valid for joining as an agent.
    if (usage === 'server' && entry.usage !== 'server') {
      const hint = 'create a server token with: starling token create --usage server'
      throw new JoinRefusedError('token-usage', 'the token is for nodes, not for servers', hint)
    }
    return id
  }

  /**
   * Checks that the caller may use the name, and returns the password hash to store.
   * @throws JoinRefusedError `name-taken`
   */
  async #checkName(name: string, password: string, role: NodeEntry['role']): Promise<SecretHash> {
    const state = this.#options.store.current()
    const known = nodeOf(state, name)
    const servers = namesOfServers(state, role === 'server' || known !== undefined ? name : undefined)
    if (servers.has(name.toLowerCase())) {
      throw new JoinRefusedError('name-taken', `the name ${name} is reserved for a server (supervisor.names)`)
    }
    this.#refuseClosed(name)
    if (known === undefined) {
      const similar = Object.keys(state.nodes).find(
        (other) => other.toLowerCase() === name.toLowerCase() && nodeOf(state, other) !== undefined,
      )
      if (similar === undefined) return hashSecret(password, randomBytes(saltSizeBytes))
      const message = `the name ${name} differs only in case from the existing node ${similar}`
      throw new JoinRefusedError('name-taken', message, 'set a unique node.name')
    }
    if (await verifySecret(password, known.password)) return known.password
    if (role === 'agent' && known.role === 'agent' && this.#options.isGone(known)) {
      const { store, clock, log } = this.#options
      await store.update(
        (now) => withReleasedName(now, name, { nowMs: clock.wallMs(), by: store.name }) ?? now,
      )
      log.info({ audit: 'name-freed', node: name }, 'audit: released the name of an inactive node')
      return hashSecret(password, randomBytes(saltSizeBytes))
    }
    throw new JoinRefusedError(
      'name-taken',
      `the name ${name} belongs to another machine`,
      `set a unique node.name; if this machine was reinstalled, run on a server: starling node forget ${name}`,
    )
  }

  /** Serializes operations that verify secrets, and rejects addresses with too many recent failures. */
  #guarded<T>(address: string, act: () => Promise<T>): Promise<T> {
    this.#failures.check(address)
    return this.#queue.take(async () => {
      this.#failures.check(address)
      try {
        return await act()
      } catch (error) {
        if (error instanceof JoinRefusedError) this.#failures.failed(address)
        throw error
      }
    })
  }

  async #audited<T>(
    kind: 'join' | 'renew' | 'server',
    fields: object,
    act: () => Promise<Audited<T>>,
  ): Promise<T> {
    const { log, metrics } = this.#options
    try {
      const { result, fields: more } = await act()
      metrics.count('starling_supervisor_issued_total', { kind })
      log.info({ audit: 'issued', kind, ...fields, ...more }, 'audit: certificates or keys were issued')
      return result
    } catch (error) {
      const reason = error instanceof JoinRefusedError ? error.reason : 'failed'
      const line = { audit: 'refused', kind, ...fields, reason, detail: describeError(error) }
      log.warn(line, 'audit: a certificate request was refused')
      throw error
    }
  }
}

interface Audited<T> {
  readonly result: T
  readonly fields: object
}

/**
 * Returns the normalized names and addresses of all servers except `node`. Clients such as kubectl identify servers by
 * these, so they must not appear in other nodes' certificates.
 */
function namesOfServers({ servers }: ClusterState, node: string | undefined): ReadonlySet<string> {
  const others = Object.entries(servers).filter(([name]) => name !== node)
  return new Set(
    others.flatMap(([name, { urls, names = [] }]) =>
      urls.length === 0 ? [] : [...hostsOf(urls), ...[name, ...names].map(comparableHost)],
    ),
  )
}
