import type { KeyPair } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { type AuthorityEntry, type ClusterState, nextStamp } from './cluster-state.ts'

/**
 * Stages of an online key rotation. A stage ends only when every online node has acknowledged it.
 *
 * - `spread`: nodes accept the new PSK or CAs but still use the old ones.
 * - `switch`: nodes use the new PSK or CAs and still accept the old ones.
 *
 * The old keys are then removed. An aborted rotation passes through the stages in reverse.
 */
export type RotationStage = 'spread' | 'switch'

interface Stage {
  readonly stage: RotationStage
  /** Whether the rotation is being rolled back. */
  readonly back: boolean
  /** Unix times at which the rotation and its current stage started. */
  readonly startedMs: number
  readonly stageMs: number
  /** Name of the server that coordinates the rotation. */
  readonly conductor: string
}

export interface PskRotation extends Stage {
  readonly kind: 'psk'
  /** The hex-encoded keyring from before the rotation. */
  readonly oldKeys: readonly string[]
  readonly newKey: string
}

/** The issuing CAs and the bundles that nodes need to verify their certificates. */
export type Roots = Pick<AuthorityEntry, 'serverCa' | 'clientCa' | 'serverCaPem' | 'clientCaPem'>

export interface CaRotation extends Stage {
  readonly kind: 'ca'
  readonly old: Roots
  readonly next: Roots
  /** The new server root, cross-signed by the old one so that tokens that pin the old root remain valid. */
  readonly crossSignedPem: string
}

export type Rotation = PskRotation | CaRotation

export interface RotationStart {
  readonly nowMs: number
  /** Name of the server that starts or advances the rotation. */
  readonly by: string
}

function refuse(message: string, hint: string): StarlingError {
  return new StarlingError('ROTATION_REFUSED', message, { hint })
}

/** Returns the rotation in progress, if any. */
export function rotationOf(state: ClusterState): Rotation | undefined {
  return state.authority.rotation as Rotation | undefined
}

/**
 * Starts a PSK rotation.
 * @throws StarlingError ROTATION_REFUSED if a rotation is already in progress
 */
export function startPskRotation(state: ClusterState, newKey: string, start: RotationStart): ClusterState {
  throwIfRotating(state)
  const oldKeys = state.authority.keyring
  if (oldKeys.includes(newKey))
    throw refuse('the new key is already in the keyring', 'generate a different key')
  return write(state, { kind: 'psk', oldKeys, newKey, ...firstStage(start) }, start.by)
}

/**
 * Starts a rotation of both CAs.
 * @throws StarlingError ROTATION_REFUSED if a rotation is already in progress
 */
export function startCaRotation(
  state: ClusterState,
  next: { readonly serverCa: KeyPair; readonly clientCa: KeyPair; readonly crossSignedPem: string },
  start: RotationStart,
): ClusterState {
  throwIfRotating(state)
  const { serverCa, clientCa, serverCaPem, clientCaPem } = state.authority
  const rotation: CaRotation = {
    kind: 'ca',
    old: { serverCa, clientCa, serverCaPem, clientCaPem },
    next: {
      serverCa: next.serverCa,
      clientCa: next.clientCa,
      serverCaPem: next.serverCa.certPem,
      clientCaPem: next.clientCa.certPem,
    },
    crossSignedPem: next.crossSignedPem,
    ...firstStage(start),
  }
  return write(state, rotation, start.by)
}

/**
 * Starts the next stage or completes the rotation. Call it only after every node has acknowledged the current stage.
 * @throws StarlingError ROTATION_REFUSED if no rotation is in progress
 */
export function advanceRotation(state: ClusterState, { nowMs, by }: RotationStart): ClusterState {
  const rotation = rotationOf(state)
  if (rotation === undefined)
    throw refuse('no rotation is in progress', 'start one with starling trust rotate-psk')
  if (rotation.stage === 'spread' && !rotation.back) {
    return write(state, { ...rotation, stage: 'switch', stageMs: nowMs }, by)
  }
  return end(state, rotation, by)
}

/**
 * Rolls a rotation back. In the `spread` stage the new keys are unused, so the coordinator removes them immediately. If
 * they are in use, or another coordinator may have activated them, the rotation first returns to `spread`.
 * @throws StarlingError ROTATION_REFUSED if no rotation is in progress
 */
export function abortRotation(state: ClusterState, { nowMs, by }: RotationStart): ClusterState {
  const rotation = rotationOf(state)
  if (rotation === undefined) throw refuse('no rotation is in progress', 'there is nothing to abort')
  const back: Rotation = { ...rotation, back: true, stage: 'spread', stageMs: nowMs, conductor: by }
  if (rotation.back) return rotation.conductor === by ? state : write(state, back, by)
  if (rotation.stage === 'switch' || rotation.conductor !== by) return write(state, back, by)
  return end(state, back, by)
}

/**
 * Makes server `by` the coordinator of the rotation.
 * @throws StarlingError ROTATION_REFUSED if no rotation is in progress
 */
export function takeOverRotation(state: ClusterState, by: string): ClusterState {
  const rotation = rotationOf(state)
  if (rotation === undefined) throw refuse('no rotation is in progress', 'there is nothing to continue')
  return rotation.conductor === by ? state : write(state, { ...rotation, conductor: by }, by)
}

function firstStage({ nowMs, by }: RotationStart): Stage {
  return { stage: 'spread', back: false, startedMs: nowMs, stageMs: nowMs, conductor: by }
}

function throwIfRotating(state: ClusterState): void {
  const rotation = rotationOf(state)
  if (rotation === undefined) return
  const what = rotation.kind === 'psk' ? 'the PSK' : 'the CA'
  throw refuse(`a rotation of ${what} is in progress`, 'wait for it to finish, or roll it back with --abort')
}

function write(state: ClusterState, rotation: Rotation, by: string): ClusterState {
  return withAuthority(state, { ...stageAuthority(rotation), rotation }, by)
}

function end(state: ClusterState, rotation: Rotation, by: string): ClusterState {
  const { retiredServerCaPem = '' } = state.authority
  if (rotation.kind === 'psk') {
    const keyring = rotation.back ? rotation.oldKeys : [rotation.newKey]
    return withAuthority(state, { keyring, rotation: undefined }, by)
  }
  const { old, next, crossSignedPem, back } = rotation
  if (back) return withAuthority(state, { ...old, rotation: undefined }, by)
  const retired = `${retiredServerCaPem}${old.serverCaPem}${crossSignedPem}`
  return withAuthority(state, { ...next, retiredServerCaPem: retired, rotation: undefined }, by)
}

/** Returns the active and accepted keys for the rotation's current stage. */
function stageAuthority(rotation: Rotation): Partial<AuthorityEntry> {
  const switched = rotation.stage === 'switch'
  if (rotation.kind === 'psk') {
    const { oldKeys, newKey } = rotation
    return { keyring: switched ? [newKey, ...oldKeys] : [...oldKeys, newKey] }
  }
  const { old, next } = rotation
  const signing = switched ? next : old
  return {
    serverCa: signing.serverCa,
    clientCa: signing.clientCa,
    serverCaPem: `${old.serverCaPem}${next.serverCaPem}`,
    clientCaPem: `${old.clientCaPem}${next.clientCaPem}`,
  }
}

function withAuthority(state: ClusterState, change: Partial<AuthorityEntry>, by: string): ClusterState {
  const { state: next, stamp } = nextStamp(state, by)
  return { ...next, authority: { ...state.authority, ...change, stamp } }
}

/**
 * Returns the sorted names of online nodes that have not acknowledged `revision` and therefore block the next stage.
 * @param present names of reachable members and of nodes that recently contacted a server
 */
export function lateNodes(
  present: Iterable<string>,
  acknowledged: Readonly<Record<string, { readonly revision: string }>>,
  revision: string,
): readonly string[] {
  const works = (name: string) =>
    Object.hasOwn(acknowledged, name) && acknowledged[name]?.revision === revision
  return [...new Set(present)].filter((name) => !works(name)).sort()
}

/** Builds the `/cacerts` bundle: current roots, retired roots that older tokens pin, and their cross-certificates. */
export function tokenBundle(authority: AuthorityEntry): string {
  const rotation = authority.rotation as Rotation | undefined
  const crossed = rotation?.kind === 'ca' ? rotation.crossSignedPem : ''
  return `${authority.serverCaPem}${crossed}${authority.retiredServerCaPem ?? ''}`
}
