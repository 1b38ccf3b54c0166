import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { Poll } from '../../base/system/poll.ts'
import { serverOf } from '../trust/cluster-changes.ts'
import { type ClusterState, isClosedName } from '../trust/cluster-state.ts'
import { advanceRotation, lateNodes, type Rotation, rotationOf } from '../trust/rotation.ts'
import type { Acknowledgement } from './api.ts'
import type { ClusterStore } from './cluster-store.ts'
import { publishedView } from './published-view.ts'

const pollIntervalMs = 500
/** Minimum length of a stage, so that a node that is joining does not miss it. */
const minStageMs = 1_500
/** Time allowed for new attestations to reach every member by gossip before a CA is dropped. */
const proofSpreadMs = 3_000
/** A node that membership does not know counts as present for this long after the server last heard from it. */
const heardForMs = 90_000
/**
 * After a server starts, all enrolled nodes count as present for this long, because none has reported yet. This exceeds
 * the agents' reconnection backoff (cluster-agent.ts).
 */
const settleMs = 30_000

/** A member, and whether it can be reached. */
export interface PresentMember {
  readonly name: string
  readonly peerId: PeerId
  readonly isPresent: boolean
}

/** Returns the members known to this server's own node. The list is empty while mirroring is disabled. */
export type PresenceOf = () => readonly PresentMember[]

export interface RotationControllerOptions {
  readonly store: ClusterStore
  readonly acknowledged: () => Readonly<Record<string, Acknowledgement>>
  readonly presence: PresenceOf
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

export interface RotationController extends Service {
  /** Names of the nodes that have not acknowledged the current stage yet. */
  late(): readonly string[]
}

/** Advances a rotation owned by this server once every reachable node has acknowledged the current stage. */
export function createRotationController(options: RotationControllerOptions): RotationController {
  const { store, acknowledged, presence, clock, log, metrics } = options
  let lastLogged = ''
  /** The time since which all nodes have acknowledged the current stage. */
  let quiet: { readonly stage: string; readonly sinceMs: number } | undefined
  let startedMs = clock.monotonicMs()

  function present(state: ClusterState): readonly string[] {
    const members = presence()
    const joinedAs = new Map(Object.entries(state.nodes).map(([name, { peerId }]) => [peerId, name]))
    // Use the enrolled name, so that a member that advertises a different name cannot block a rotation.
    const namesOf = (isPresent: boolean) =>
      members
        .filter((member) => member.isPresent === isPresent)
        .map(({ name, peerId }) =>
          state.nodes[name]?.peerId === peerId ? name : (joinedAs.get(peerId) ?? name),
        )
    const reachable = namesOf(true)
    const gone = new Set(namesOf(false))
    const nowMs = clock.wallMs()
    const heard = Object.entries(acknowledged())
      .filter(([name, { heardMs }]) => nowMs - heardMs <= heardForMs && !gone.has(name))
      .map(([name]) => name)
    const isExcluded = (name: string) => state.nodes[name]?.free === true || isClosedName(state, name)
    const hasSettled = clock.monotonicMs() - startedMs >= settleMs
    const joined = hasSettled ? [] : Object.keys(state.nodes).filter((name) => !gone.has(name))
    // A server without the new CA's keys could not rejoin; other nodes can, with their tokens.
    const servers =
      rotationOf(state)?.kind === 'ca'
        ? Object.keys(state.servers).filter((name) => serverOf(state, name))
        : []
    return [...new Set([...reachable, ...heard, ...joined, ...servers])].filter((name) => !isExcluded(name))
  }

  function lateIn(state: ClusterState): readonly string[] {
    return lateNodes(present(state), acknowledged(), publishedView(state).revision)
  }

  async function advanceIfReady(): Promise<void> {
    const state = store.current()
    const rotation = rotationOf(state)
    metrics.set('starling_rotation_running', rotation === undefined ? 0 : 1)
    if (rotation === undefined || rotation.conductor !== store.name) return
    const late = lateIn(state)
    const key = `${rotation.stage} ${rotation.back} ${late.join()}`
    if (late.length > 0 && key !== lastLogged) {
      log.info(
        { ...logFields(rotation), waitingFor: late.slice(0, 20), count: late.length },
        'rotation is waiting for nodes',
      )
    }
    lastLogged = key
    if (late.length > 0) {
      quiet = undefined
      return
    }
    if (quiet?.stage !== rotation.stage) quiet = { stage: rotation.stage, sinceMs: clock.monotonicMs() }
    const dropsCa = rotation.kind === 'ca' && (rotation.stage === 'switch' || rotation.back)
    if (clock.wallMs() - rotation.stageMs < minStageMs) return
    if (dropsCa && clock.monotonicMs() - quiet.sinceMs < proofSpreadMs) return
    const next = await store.update((now) => {
      if (now !== state) return now
      return advanceRotation(now, { nowMs: clock.wallMs(), by: store.name })
    })
    if (next === state) return
    const after = rotationOf(next)
    log.info(
      {
        audit: 'rotation',
        kind: rotation.kind,
        ...(after === undefined ? { ended: true } : logFields(after)),
      },
      'audit: a rotation advanced to its next stage',
    )
  }

  const poll = new Poll(pollIntervalMs, () =>
    advanceIfReady().catch((error) => {
      log.error({ reason: describeError(error) }, 'failed to advance the rotation; retrying')
    }),
  )

  return {
    late: () => (rotationOf(store.current()) === undefined ? [] : lateIn(store.current())),
    async start() {
      startedMs = clock.monotonicMs()
      poll.start()
    },
    stop: () => poll.stop(),
  }
}

function logFields({ kind, stage, back }: Rotation): object {
  return { kind, stage, back }
}
