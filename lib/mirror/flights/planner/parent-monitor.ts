import type { TransferProgress } from '../../../base/core/lookup.ts'
import { progressIntervalMs } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { SourceModel } from './claimant-events.ts'
import type { ImageLeaders } from './image-leaders.ts'
import type { FlightMessage } from './messages.ts'
import {
  type Conditions,
  type FlightFacts,
  isUnresponsive,
  parentLoss,
  parentToRestore,
  parentView,
  unknownParent,
} from './role-health.ts'
import { noteSource, noteStatus, type OwnRole, recordTransferCheck } from './roles.ts'
import type { FlightSettings } from './settings.ts'
import type { SlotWaits } from './slot-waits.ts'

interface Parts {
  readonly settings: FlightSettings
  readonly sources: SourceModel
  readonly waits: SlotWaits
  readonly leaders: ImageLeaders
}

/** Records what followers learn about their parents, from running transfers and from statuses. */
export class ParentMonitor {
  readonly #parts: Parts

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** `isBusy`: the transfer advances, or waits for a reason that its node's followers need not evaluate. */
  progressed(
    role: OwnRole | undefined,
    progress: TransferProgress,
    uploadRate: number | undefined,
    conditions: Conditions,
  ): { readonly facts: FlightFacts; readonly isBusy: boolean } {
    const { settings, sources, waits, leaders } = this.#parts
    const { peerId, offset, bytes, waitedMs, isParent } = progress
    const { nowMs } = conditions
    const isWaiting = waitedMs >= progressIntervalMs / 2
    if (bytes > 0) waits.progressMs = nowMs
    if (role?.role !== 'follow')
      // A request to a holder has its own timeout.
      return {
        facts: isParent ? { parent: unknownParent, isRoleEnded: true } : undefined,
        isBusy: bytes > 0 || (isWaiting && !isParent),
      }
    noteSource(role, (progress.isStripe && !isParent && role.parent) || peerId, isParent, nowMs)
    leaders.continues(progress, nowMs)
    const hasBacklog = recordTransferCheck(role, { offset, isWaiting, uploadRate }, nowMs)
    const isBusy = bytes > 0 || (isWaiting && !(isParent && hasBacklog))
    const isMoved = role.nextParent !== undefined
    if (!isParent) return { facts: { backTo: parentToRestore(role), isMoved }, isBusy }
    if (isUnresponsive(role, conditions, settings)) sources.unresponsive(peerId)
    role.isAhead ||= progress.isAhead === true
    const blocksLead = waits.hasQueuedLead() && waits.isIdle(role, nowMs)
    const lost =
      parentLoss(role, conditions, settings) ?? (waits.shouldYield(role, nowMs) ? 'slot-needed' : undefined)
    return {
      facts: { parent: parentView(role, hasBacklog, conditions), lost, isMoved, blocksLead },
      isBusy,
    }
  }

  status(
    role: OwnRole,
    from: PeerId,
    status: Extract<FlightMessage, { type: 'status' }>,
    nowMs: number,
  ): void {
    const { sources, waits, leaders } = this.#parts
    if (status.isUnblocked) waits.progressMs = nowMs
    if (role.unanswered > 0) sources.responded(from, nowMs - role.askedMs)
    const state = leaders.mayNotKnowYet(role, status, nowMs) ? 'open' : status.state
    // Another zone has its own link to the registry. The presence of `registryRate` still shows that its leader is downloading.
    const rates = !sources.isHealthyAndNear(from) && {
      averageRate: 0,
      ...(status.registryRate !== undefined && { registryRate: 0 }),
    }
    noteStatus(role, { ...status, state, ...rates }, nowMs)
  }
}
