import type { MemberRecord } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { isOlder, oldestPeerVersion } from '../../../base/core/versions.ts'
import type { MemberUpdate } from './messages.ts'
import type { SignedRecord } from './record.ts'
import type { MembershipSettings } from './settings.ts'
import { isLive } from './states.ts'

/** No member probes an outdated node, so it counts as stopped after this long. A running one repeats its join every 90 s or sooner. */
const forgetAfterMs = 300_000

interface Context {
  readonly settings: MembershipSettings
  readonly nowMs: number
}

/**
 * The running nodes whose version is too old to share the cluster. They are identified by their record, so a node is admitted as soon as
 * it signs one with a newer version.
 */
export class OutdatedNodes {
  readonly #context: Context
  readonly #byShortId = new Map<string, { readonly signed: SignedRecord; heardMs: number }>()
  readonly #peerIds = new Set<PeerId>()

  constructor(context: Context) {
    this.#context = context
  }

  has(peerId: PeerId): boolean {
    return this.#peerIds.has(peerId)
  }

  records(): MemberRecord[] {
    return Array.from(this.#byShortId.values(), ({ signed }) => signed.record)
  }

  /** Returns whether a node is outdated. Peers may still relay its earlier records, so the latest one decides. */
  judge(signed: SignedRecord): boolean {
    const { shortId, record } = signed
    const known = this.#byShortId.get(shortId)?.signed
    if (known !== undefined && known.record.sequence > record.sequence) return true
    this.#forget(signed)
    if (!isOlder(record.version, oldestPeerVersion)) return false
    if (this.#byShortId.size < this.#context.settings.maxMembers) {
      this.#byShortId.set(shortId, { signed, heardMs: this.#context.nowMs })
      this.#peerIds.add(record.peerId)
    }
    return true
  }

  /** Returns whether an update names an outdated record, and then notes whether its node is still running. */
  absorb({ shortId, hash, state }: Pick<MemberUpdate, 'shortId' | 'hash' | 'state'>): boolean {
    const known = this.#byShortId.get(shortId)
    if (known?.signed.hash !== hash) return false
    if (isLive(state)) known.heardMs = this.#context.nowMs
    else this.#forget(known.signed)
    return true
  }

  forgetSilent(): void {
    for (const { signed, heardMs } of this.#byShortId.values())
      if (this.#context.nowMs - heardMs >= forgetAfterMs) this.#forget(signed)
  }

  #forget({ shortId, record }: SignedRecord): void {
    this.#byShortId.delete(shortId)
    this.#peerIds.delete(record.peerId)
  }
}
