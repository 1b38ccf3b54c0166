import { randomBytes, X509Certificate } from 'node:crypto'
import { StarlingError } from '../../base/core/errors.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { crossSign, makeClusterRoots } from '../trust/certificates.ts'
import { joinedNameOf } from '../trust/cluster-changes.ts'
import { type ClusterState, isClosedName } from '../trust/cluster-state.ts'
import { minPskSizeBytes } from '../trust/keyring.ts'
import {
  abortRotation,
  type RotationStart,
  rotationOf,
  startCaRotation,
  startPskRotation,
  takeOverRotation,
} from '../trust/rotation.ts'
import type { ClusterStore } from './cluster-store.ts'
import { validityOfRoots } from './first-state.ts'
import { type KnownToken, tokensKnownTo, withRevocation } from './revoke.ts'
import type { RotationController } from './rotation-controller.ts'

const maxReasonLength = 200

/** Progress of a key rotation, as reported to the CLI. */
export interface RotationRow {
  readonly kind: 'psk' | 'ca'
  readonly stage: string
  readonly back: boolean
  readonly startedAt: string
  readonly conductor: string
  /** Nodes that have not yet acknowledged the current stage. */
  readonly waitingFor: readonly string[]
}

/** Result of `starling node revoke`. */
export interface RevokedNode {
  readonly name: string
  readonly role: 'agent' | 'server'
  /** Valid tokens that the node may know, or null if that is unknown. */
  readonly tokens: readonly KnownToken[] | null
}

/** Server-side handlers for `starling trust rotate-…` and `starling node revoke`. */
export function createRotationAdmin(options: {
  readonly store: ClusterStore
  readonly rotations: Pick<RotationController, 'late'>
  /** Returns the certificate lifetime. */
  readonly lifetimeMs: () => number
  readonly clock: Clock
  readonly log: Logger
}): AdminActions {
  const { store, rotations, lifetimeMs, clock, log } = options

  function row(): RotationRow | null {
    const rotation = rotationOf(store.current())
    if (rotation === undefined) return null
    const { kind, stage, back, startedMs, conductor: name } = rotation
    const startedAt = new Date(startedMs).toISOString()
    return { kind, stage, back, startedAt, conductor: name, waitingFor: rotations.late() }
  }

  async function change(
    what: string,
    make: (state: ClusterState, start: RotationStart) => ClusterState,
  ): Promise<RotationRow | null> {
    await store.update((state) => make(state, { nowMs: clock.wallMs(), by: store.name }))
    log.info({ audit: 'rotation', what, ...row() }, 'audit: a rotation was requested')
    return row()
  }

  async function newRoots() {
    const { serverCa: old } = store.current().authority
    const validity = validityOfRoots(clock.wallMs())
    const roots = await makeClusterRoots(validity)
    const endMs = new X509Certificate(old.certPem).validToDate.getTime()
    const crossed = { ...validity, notAfterMs: Math.min(validity.notAfterMs, endMs) }
    return { ...roots, crossSignedPem: await crossSign(roots.serverCa.certPem, old, crossed) }
  }

  return {
    'rotation-show': async () => row(),
    'rotate-psk': () => {
      const key = randomBytes(minPskSizeBytes).toString('hex')
      return change('psk', (state, start) => startPskRotation(state, key, start))
    },
    'rotate-ca': async () => {
      const roots = await newRoots()
      return change('ca', (state, start) => startCaRotation(state, roots, start))
    },
    'rotation-abort': () => change('abort', abortRotation),
    'rotation-continue': () => change('continue', (state, { by }) => takeOverRotation(state, by)),
    'node-revoke': async (body) => {
      const { name: given, reason = '' } = { ...(body as { name?: unknown; reason?: unknown } | null) }
      if (typeof given !== 'string') throw new StarlingError('USAGE', 'a node name is required')
      const name = joinedNameOf(store.current(), given)
      if (typeof reason !== 'string' || reason.length > maxReasonLength) {
        throw new StarlingError('USAGE', `the reason must be at most ${maxReasonLength} characters long`)
      }
      if (name === store.name) {
        throw new StarlingError('USAGE', 'a server cannot revoke itself', {
          hint: 'run the command on another server',
        })
      }
      await store.update((state) => {
        // Revocation is idempotent, so an operator can repeat the command with additional options.
        if (isClosedName(state, name)) return state
        const terms = { reason, lifetimeMs: lifetimeMs(), nowMs: clock.wallMs(), by: store.name }
        const next = withRevocation(state, name, terms)
        if (next !== undefined) return next
        throw new StarlingError('NOT_FOUND', `no node ${JSON.stringify(name.slice(0, 100))} has joined`, {
          hint: 'list the nodes with: starling node list',
        })
      })
      log.warn({ audit: 'revoked', node: name, reason }, 'audit: a node was revoked')
      const state = store.current()
      const tokens = tokensKnownTo(state, name, clock.wallMs()) ?? null
      return { name, role: state.nodes[name]?.role ?? 'agent', tokens } satisfies RevokedNode
    },
  }
}
