import { digestFromBytes, digestSizeBytes, digestToBytes } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { maxDatagramBodySizeBytes } from '../../../base/core/messaging.ts'
import type { DownloadState } from '../../../base/core/ops-view.ts'
import {
  type PeerId,
  peerIdFromPublicKey,
  publicKeyFromPeerId,
  publicKeySizeBytes,
} from '../../../base/core/peer-id.ts'
import { type Field, FieldWriter, readVersioned } from '../../../base/core/wire.ts'
import type { FlightKey } from './flight-key.ts'

/** First byte of each message; flights have a version of their own, apart from membership. */
export const flightsVersion = 0xf1

export type Role = 'lead' | 'follow'

export interface Progress {
  readonly state: DownloadState
  readonly offset: number
  readonly sizeBytes: number | undefined
}

export type FlightMessage =
  /** To a steward: requests a role. `slots`: children that the sender accepts. `lost`: parents that failed it. */
  | ({
      readonly type: 'claim'
      readonly id: number
      readonly slots: number
      readonly lost: readonly PeerId[]
      /** The known holders of the complete blob. */
      readonly holders: readonly PeerId[]
      /** The sender must not wait for a leader that has not started. */
      readonly cannotWait?: true
      /** The sender reads ahead of its containerd. */
      readonly cannotLead?: true
      /** The leader of the image, which is expected to claim this blob too. */
      readonly leader?: PeerId
    } & FlightKey &
      Pick<Progress, 'offset' | 'sizeBytes'>)
  /**
   * The steward's response: lead, follow `parent`, download from the registry without followers (`none`), or claim
   * again later (`defer`, only in response to `cannotWait`).
   */
  | {
      readonly type: 'verdict'
      readonly id: number
      readonly verdict: Role | 'none' | 'defer'
      readonly parent: PeerId | undefined
      /** The leader at the root of that parent's tree. */
      readonly leader?: PeerId
      /** Interval of the progress reports that the steward wants. */
      readonly intervalMs: number
    }
  /** To a steward: a periodic report. */
  | ({
      readonly type: 'progress'
      readonly role: Role
      readonly parent: PeerId | undefined
      readonly slots: number
    } & FlightKey &
      Progress)
  /** From a steward: the follower should continue at this parent. */
  | ({ readonly type: 'move'; readonly parent: PeerId } & FlightKey)
  /** To a parent: requests its status. */
  | ({ readonly type: 'ask' } & FlightKey)
  /** The parent's status. `quietMs`: time since a leader's download grew. */
  | ({
      readonly type: 'status'
      readonly quietMs: number
      /** A follower's own parent, that node's parent, and so on. The last one is the root. */
      readonly ancestors?: readonly PeerId[]
      /** The follower's own parent has data for it, and uploads this many bytes per second. */
      readonly sourceRate?: number
      /** The rate at which the flight's leader downloads, if it is in the sender's zone. */
      readonly registryRate?: number
      /**
       * The time since the leader last sent its containerd to the registry, or since this download's first data if that is
       * longer.
       */
      readonly activeMs?: number
      /** An upper bound of the rate at which the leader downloads this image. */
      readonly leaderRate?: number
      /** A lower bound of the leader's average rate from this registry. */
      readonly averageRate?: number
      /** The rate at which a follower receives data while it waits for some. */
      readonly feedRate?: number
      /** The follower's containerd reads more slowly than its source sends. */
      readonly isSlowReader?: true
      /** The leader's containerd is downloading, so it is in no cycle of waits. */
      readonly isUnblocked?: true
      /** The leader has taken over from another node. */
      readonly isReplacement?: true
    } & FlightKey &
      Progress)

/** The limit for each of a claim's lists of peers. */
export const maxNamedPeers = 6
/** A status names this many ancestors, which keeps it within one datagram. A longer cycle ends by timeout. */
export const maxAncestors = 16

const types = ['claim', 'verdict', 'progress', 'ask', 'status', 'move'] as const
const states = ['absent', 'open', 'done', 'gone', 'wrong', 'stuck'] as const
const roles = ['lead', 'follow', 'none', 'defer'] as const
const maxRegistryLength = 255

const field = {
  type: 1,
  registry: 2,
  digest: 3,
  id: 4,
  slots: 5,
  offset: 6,
  size: 7,
  lost: 8,
  holder: 9,
  role: 10,
  parent: 11,
  interval: 12,
  state: 13,
  quiet: 14,
  cannotWait: 15,
  replacement: 16,
  ancestor: 17,
  sourceRate: 18,
  registryRate: 19,
  active: 20,
  unblocked: 21,
  leaderRate: 22,
  leader: 23,
  feedRate: 24,
  slowReader: 25,
  averageRate: 26,
  cannotLead: 27,
} as const

const lastField = Math.max(...Object.values(field))

/** The fields of a status that may be absent. */
const optionalNumbers = {
  sourceRate: field.sourceRate,
  registryRate: field.registryRate,
  activeMs: field.active,
  leaderRate: field.leaderRate,
  averageRate: field.averageRate,
  feedRate: field.feedRate,
} as const

const code = <T>(list: readonly T[], value: T): number => list.indexOf(value) + 1

/** @throws StarlingError FRAME_TOO_LARGE where it does not fit a datagram */
export function encodeFlightMessage(message: FlightMessage): Uint8Array {
  const writer = new FieldWriter().uint(field.type, code(types, message.type))
  if (message.type !== 'verdict') {
    writer.string(field.registry, message.registry).bytes(field.digest, digestToBytes(message.digest))
  }
  if (message.type === 'claim' || message.type === 'verdict') writer.uint(field.id, message.id)
  if (message.type === 'claim' || message.type === 'progress') writer.uint(field.slots, message.slots)
  if ('offset' in message) writer.uint(field.offset, message.offset).uint(field.size, message.sizeBytes)
  if ('state' in message) writer.uint(field.state, code(states, message.state))
  const writePeers = (number: number, peers: readonly PeerId[] = [], limit = maxNamedPeers): void => {
    for (const peer of peers.slice(0, limit)) writer.bytes(number, publicKeyFromPeerId(peer))
  }
  if (message.type === 'claim') {
    writePeers(field.lost, message.lost)
    writePeers(field.holder, message.holders)
  }
  if (message.type === 'verdict' || message.type === 'progress') {
    const role = message.type === 'verdict' ? message.verdict : message.role
    writer.uint(field.role, code(roles, role))
  }
  if ('parent' in message && message.parent !== undefined)
    writer.bytes(field.parent, publicKeyFromPeerId(message.parent))
  if (message.type === 'verdict') writer.uint(field.interval, message.intervalMs)
  if (message.type === 'status') {
    writer.uint(field.quiet, Math.max(0, Math.round(message.quietMs)))
    writePeers(field.ancestor, message.ancestors, maxAncestors)
    for (const [name, number] of Object.entries(optionalNumbers))
      writer.uint(number, message[name as keyof typeof optionalNumbers])
  }
  if ('leader' in message && message.leader !== undefined)
    writer.bytes(field.leader, publicKeyFromPeerId(message.leader))
  if ('cannotWait' in message) writer.uint(field.cannotWait, 1)
  if ('cannotLead' in message) writer.uint(field.cannotLead, 1)
  if ('isUnblocked' in message) writer.uint(field.unblocked, 1)
  if ('isSlowReader' in message) writer.uint(field.slowReader, 1)
  if ('isReplacement' in message) writer.uint(field.replacement, 1)
  const body = writer.finishVersioned(flightsVersion)
  if (body.length > maxDatagramBodySizeBytes)
    throw new StarlingError('FRAME_TOO_LARGE', `a message of a flight has ${body.length} bytes`)
  return body
}

/**
 * Undefined if this version does not know the type, or a value of a closed set.
 * @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE
 */
export function decodeFlightMessage(body: Uint8Array): FlightMessage | undefined {
  if (body.length > maxDatagramBodySizeBytes)
    throw new StarlingError('FRAME_TOO_LARGE', `a message of a flight has ${body.length} bytes`)
  const numbers = new Map<number, number>()
  const lost: PeerId[] = []
  const holders: PeerId[] = []
  const ancestors: PeerId[] = []
  let parent: PeerId | undefined
  let named: { leader?: PeerId } = {}
  let registry = ''
  let digest: FlightKey['digest'] | undefined
  readVersioned(
    body,
    (entry) => {
      if (entry.number === field.registry) registry = entry.string(maxRegistryLength)
      else if (entry.number === field.digest) digest = digestFromBytes(entry.fixedBytes(digestSizeBytes))
      else if (entry.number === field.lost) add(lost, entry)
      else if (entry.number === field.holder) add(holders, entry)
      else if (entry.number === field.ancestor) add(ancestors, entry, maxAncestors)
      else if (entry.number === field.parent) parent = peerOf(entry)
      else if (entry.number === field.leader) named = { leader: peerOf(entry) }
      else if (entry.number <= lastField) numbers.set(entry.number, entry.uint())
    },
    flightsVersion,
  )
  const number = (name: keyof typeof field): number => numbers.get(field[name]) ?? 0
  const type = types[number('type') - 1]
  const id = number('id')
  const role = roles[number('role') - 1]
  if (type === 'verdict') {
    if (role === undefined || (role === 'follow' && parent === undefined)) return undefined
    return { type, id, verdict: role, parent, intervalMs: number('interval'), ...named }
  }
  if (type === undefined) return undefined
  if (digest === undefined || registry === '')
    throw new StarlingError('WIRE_MALFORMED', 'a message of a flight names no blob')
  const key: FlightKey = { registry, digest }
  if (type === 'ask') return { type, ...key }
  if (type === 'move') return parent && { type, ...key, parent }
  const offset = number('offset')
  const slots = number('slots')
  const sizeBytes = numbers.get(field.size)
  if (type === 'claim') {
    const claim = { type, ...key, id, slots, offset, sizeBytes, lost, holders, ...named }
    return {
      ...claim,
      ...(number('cannotWait') === 1 && { cannotWait: true }),
      ...(number('cannotLead') === 1 && { cannotLead: true }),
    }
  }
  const state = states[number('state') - 1]
  if (state === undefined) return undefined
  if (type === 'status') {
    const optional = Object.entries(optionalNumbers).flatMap(([name, one]) =>
      numbers.has(one) ? [[name, numbers.get(one)]] : [],
    )
    return {
      type,
      ...key,
      state,
      offset,
      sizeBytes,
      quietMs: number('quiet'),
      ...(ancestors.length > 0 && { ancestors }),
      ...(Object.fromEntries(optional) as Partial<Record<keyof typeof optionalNumbers, number>>),
      ...(number('slowReader') === 1 && { isSlowReader: true }),
      ...(number('unblocked') === 1 && { isUnblocked: true }),
      ...(number('replacement') === 1 && { isReplacement: true }),
    }
  }
  if (role !== 'lead' && role !== 'follow') return undefined
  return { type, ...key, role, parent, slots, state, offset, sizeBytes }
}

function peerOf(entry: Field): PeerId {
  return peerIdFromPublicKey(entry.fixedBytes(publicKeySizeBytes))
}

function add(list: PeerId[], entry: Field, limit = maxNamedPeers): void {
  if (list.length < limit) list.push(peerOf(entry))
}
