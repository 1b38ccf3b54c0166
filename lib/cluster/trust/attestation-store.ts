import { hash } from 'node:crypto'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CredentialSet, Credentials, Revocation } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Attestation, AttestationRegistry } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { StateFile } from '../../base/system/state-file.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import {
  type AttestationRefusal,
  AttestationRefusedError,
  attestationSkewToleranceMs,
  certificateOf,
  checkAttestation,
  isNamedIn,
  makeAttestation,
} from './attestation.ts'
import { decodeAttestationList, encodeAttestationList } from './attestation-list.ts'
import { commonNameOf } from './common-name.ts'
import { bearerOf, isRevokedBearer } from './revocation-list.ts'

const maxFileSizeBytes = 64 * 2 ** 20

export interface AttestationStoreOptions {
  readonly credentials: Credentials
  /** Directory in which the store keeps its `attestations` file. */
  readonly dataDir: string
  readonly clock: Clock
  readonly logger: Logger
  readonly metrics: Metrics
  readonly maxEntries?: number
  /** Delay between a change and its write to disk. */
  readonly saveDelayMs?: number
}

interface StoredAttestation {
  readonly attestation: Attestation
  expiryLogged: boolean
}

/** Number of verifications, about 0.5 ms each, to run before yielding to the event loop. */
const checksPerTurn = 16
const checkedCacheEntries = 4096

/**
 * Stores the verified attestations of peers. A certificate key can belong to only one live PeerId. Expired entries are
 * hidden but kept in memory, so that members are not lost if the clock jumps forward and is then corrected.
 */
export class AttestationStore implements AttestationRegistry, Service {
  readonly #options: AttestationStoreOptions
  readonly #maxEntries: number
  readonly #file: StateFile<Iterable<Uint8Array>>
  readonly #log: ThrottledLog
  readonly #entries = new Map<PeerId, StoredAttestation>()
  readonly #ownerOfKey = new Map<string, PeerId>()
  /** Verified attestations by hash. Peers present the same attestation repeatedly. */
  readonly #checked = createLru<string, Attestation>(checkedCacheEntries)
  readonly #unsubscribe: () => void
  readonly #kubeletsOnly: boolean
  #isLive: (peerId: PeerId) => boolean = () => true
  #own: Attestation
  #serverCaPem: string
  #revoked: Revoked
  #saveTimer: NodeJS.Timeout | undefined
  readonly #rechecks = new TaskQueue()

  constructor(options: AttestationStoreOptions) {
    this.#options = options
    this.#maxEntries = options.maxEntries ?? 20_000
    const format = {
      what: 'attestations',
      maxSizeBytes: maxFileSizeBytes,
      encode: encodeAttestationList,
      decode: (bytes: Buffer) => decodeAttestationList(bytes, this.#maxEntries),
    }
    this.#file = new StateFile(join(options.dataDir, 'attestations'), format, options.logger)
    this.#log = new ThrottledLog(options.logger, options.clock)
    const set = options.credentials.current()
    this.#kubeletsOnly = set.kubeletsOnly === true
    this.#own = makeAttestation(set)
    this.#serverCaPem = set.serverCaPem
    this.#revoked = revokedIn(set)
    this.#unsubscribe = options.credentials.subscribe((next) => {
      this.#own = makeAttestation(next)
      this.#revoked = revokedIn(next)
      for (const [peerId, { attestation }] of this.#entries) {
        if (isRevoked(attestation, this.#revoked)) this.#forget(peerId)
      }
      if (next.serverCaPem === this.#serverCaPem) return
      this.#serverCaPem = next.serverCaPem
      this.#checked.clear()
      void this.#rechecks.run(() => this.#checkAll())
    })
  }

  /** Sets how live members are recognised. Until then every node counts as live. */
  setLiveness(isLive: (peerId: PeerId) => boolean): void {
    this.#isLive = isLive
  }

  /** Loads the saved attestations and verifies them again. A missing or corrupt file is not an error. */
  async start(): Promise<void> {
    const kept = [...((await this.#file.load()) ?? [])]
    let dropped = 0
    for (const [index, bytes] of kept.entries()) {
      if (index % checksPerTurn === checksPerTurn - 1) await nextTurn()
      try {
        if (!this.#store(this.#check(bytes))) dropped += 1
      } catch {
        dropped += 1
      }
    }
    this.#options.logger.info({ peers: this.#entries.size, dropped }, 'loaded saved attestations')
  }

  async stop(): Promise<void> {
    this.#unsubscribe()
    await this.#rechecks.settled()
    if (this.#saveTimer !== undefined) await this.#save()
    await this.#file.settled()
  }

  isAttested(peerId: PeerId): boolean {
    return this.get(peerId) !== undefined
  }

  get(peerId: PeerId): Attestation | undefined {
    if (peerId === this.#own.peerId) return this.#own
    const entry = this.#entries.get(peerId)
    if (entry === undefined) return undefined
    const { attestation } = entry
    if (!this.#isExpired(attestation)) return attestation
    if (!entry.expiryLogged) {
      entry.expiryLogged = true
      const fields = { peerId, subject: attestation.subject, notAfterMs: attestation.notAfterMs }
      this.#options.logger.warn(
        fields,
        "a peer's certificate has expired; the peer is rejected until it presents a new one",
      )
    }
    return undefined
  }

  own(): Attestation {
    return this.#own
  }

  /**
   * Verifies and returns the given attestation, or undefined if it is rejected. If a peer has two valid attestations,
   * the store keeps the newer one, which may differ from the one returned.
   */
  admit(bytes: Uint8Array): Attestation | undefined {
    let attestation: Attestation
    try {
      attestation = this.#check(bytes)
    } catch (error) {
      const reason = error instanceof AttestationRefusedError ? error.reason : 'malformed'
      this.#refuse(reason, { detail: describeError(error) })
      return undefined
    }
    return this.#store(attestation) ? attestation : undefined
  }

  isNamed(attestation: Attestation, name: string): boolean {
    // A kubelet can request any alternative names, so only the subject proves its node name.
    return this.#kubeletsOnly ? attestation.subject === name : isNamedIn(attestation, name)
  }

  /** @throws AttestationRefusedError */
  #check(bytes: Uint8Array): Attestation {
    const id = hash('sha256', bytes, 'base64')
    const known = this.#checked.get(id)
    if (known !== undefined && !this.#isExpired(known)) return known
    const attestation = checkAttestation(
      bytes,
      this.#serverCaPem,
      this.#options.clock.wallMs(),
      this.#kubeletsOnly,
    )
    this.#checked.set(id, attestation)
    return attestation
  }

  #store(attestation: Attestation): boolean {
    const { peerId } = attestation
    if (isRevoked(attestation, this.#revoked)) {
      return this.#refuse('revoked', { peerId, subject: attestation.subject, detail: 'the node was revoked' })
    }
    const key = this.#keyOf(attestation)
    const owner = key === this.#keyOf(this.#own) ? this.#own.peerId : this.#ownerOfKey.get(key)
    if (owner !== undefined && owner !== peerId) {
      if (this.#isHeld(owner)) {
        const fields = { peerId, owner, subject: attestation.subject }
        return this.#refuse('key-in-use', {
          ...fields,
          detail: 'the certificate key belongs to another live PeerId',
        })
      }
      this.#forget(owner)
    }
    if (peerId === this.#own.peerId) return true
    const known = this.#entries.get(peerId)?.attestation
    if (known !== undefined && !isNewer(attestation, known)) return true
    if (known === undefined && this.#entries.size >= this.#maxEntries && !this.#evictOne()) {
      return this.#refuse('full', {
        peerId,
        detail: `the limit of ${this.#maxEntries} peers has been reached`,
      })
    }
    this.#forget(peerId)
    this.#entries.set(peerId, { attestation, expiryLogged: false })
    this.#ownerOfKey.set(key, peerId)
    this.#changed()
    return true
  }

  /**
   * The map key under which a certificate's key is reserved. For kubelets it includes the node name, because older K3s and
   * RKE2 versions issue one key to all kubelets.
   */
  #keyOf({ certificateKeyHash, subject }: Attestation): string {
    const key = Buffer.from(certificateKeyHash).toString('base64')
    return this.#kubeletsOnly ? `${key} ${subject}` : key
  }

  #isHeld(owner: PeerId): boolean {
    return owner === this.#own.peerId || (this.isAttested(owner) && this.#isLive(owner))
  }

  #forget(peerId: PeerId): void {
    const entry = this.#entries.get(peerId)
    if (entry === undefined) return
    this.#entries.delete(peerId)
    this.#ownerOfKey.delete(this.#keyOf(entry.attestation))
    this.#changed()
  }

  #evictOne(): boolean {
    for (const [peerId, { attestation }] of this.#entries) {
      if (!this.#isExpired(attestation) && this.#isLive(peerId)) continue
      this.#forget(peerId)
      return true
    }
    return false
  }

  /** Verifies all entries after the CA bundle changes. Each peer remains a member until its entry has been checked. */
  async #checkAll(): Promise<void> {
    let index = 0
    for (const [peerId, { attestation }] of [...this.#entries]) {
      index += 1
      if (index % checksPerTurn === 0) await nextTurn()
      if (this.#entries.get(peerId)?.attestation !== attestation) continue
      try {
        this.#check(attestation.bytes)
      } catch (error) {
        this.#forget(peerId)
        const reason = error instanceof AttestationRefusedError ? error.reason : 'malformed'
        this.#refuse(reason, { peerId, detail: describeError(error) })
      }
    }
    this.#options.logger.info({ peers: this.#entries.size }, 'verified attestations against the new CA')
  }

  #refuse(reason: AttestationRefusal | 'key-in-use' | 'full' | 'revoked', fields: object): false {
    this.#options.metrics.count('starling_attestation_refused_total', { reason })
    this.#log.warn(reason, 'refused an attestation', () => ({ reason, ...fields }))
    return false
  }

  #isExpired(attestation: Attestation): boolean {
    return this.#options.clock.wallMs() > attestation.notAfterMs + attestationSkewToleranceMs
  }

  #changed(): void {
    this.#options.metrics.set('starling_attested_peers', this.#entries.size)
    this.#saveTimer ??= setTimeout(() => void this.#save(), this.#options.saveDelayMs ?? 2000).unref()
  }

  #save(): Promise<void> {
    clearTimeout(this.#saveTimer)
    this.#saveTimer = undefined
    return this.#file.save(() =>
      [...this.#entries.values()].flatMap(({ attestation }) =>
        this.#isExpired(attestation) ? [] : [attestation.bytes],
      ),
    )
  }
}

/** Revocations indexed by name and PeerId, so that most peers pass without certificate parsing. */
interface Revoked {
  readonly names: ReadonlySet<string>
  readonly peerIds: ReadonlySet<PeerId>
  readonly list: readonly Revocation[]
}

function revokedIn({ revocations: list = [] }: CredentialSet): Revoked {
  return {
    names: new Set(list.map(({ name }) => name)),
    peerIds: new Set(list.map(({ peerId }) => peerId)),
    list,
  }
}

function isRevoked(attestation: Attestation, { names, peerIds, list }: Revoked): boolean {
  if (peerIds.has(attestation.peerId)) return true
  const { subject } = attestation
  if (!names.has(subject) && !names.has(commonNameOf(subject))) return false
  return isRevokedBearer(list, bearerOf(certificateOf(attestation)))
}

/**
 * Whether an attestation should replace the stored one. The more recently issued certificate wins. For the same
 * certificate the stored one is kept, although its signatures change whenever the peer restarts.
 */
function isNewer(attestation: Attestation, known: Attestation): boolean {
  if (Buffer.compare(attestation.certificateKeyHash, known.certificateKeyHash) === 0) {
    return attestation.notAfterMs > known.notAfterMs
  }
  const [from, knownFrom] = [attestation, known].map((one) => certificateOf(one).validFromDate.getTime())
  if (from === undefined || knownFrom === undefined || from === knownFrom) {
    return attestation.notAfterMs > known.notAfterMs
  }
  return from > knownFrom
}
