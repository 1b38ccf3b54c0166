// The messages with which a node queries the traffic and health of its peers.

import type { UpstreamView } from '../../base/core/activity-view.ts'
import { prefetchStates } from '../../base/core/api/enums.ts'
import { maxDatagramBodySizeBytes } from '../../base/core/messaging.ts'
import { type UnlistedImage, unlistedReasons } from '../../base/core/outage-readiness.ts'
import { type Field, FieldWriter, readVersioned } from '../../base/core/wire.ts'
import { type LostName, maxReportedLost, readLostName, writeLostName } from './lost-names.ts'
import { type ProblemSummary, readProblem, shortenedProblem, writeProblem } from './problem-reports.ts'
import { type ImagePull, maxPullsPerNode, readPull, writePull } from './pull-codec.ts'
import type { MissingNode, RollCall } from './roll-call.ts'
import { noTraffic, type TrafficBytes, type TrafficTotals, trafficKinds } from './traffic.ts'
import { readUpstream, reportedUpstreams, writeUpstream } from './upstream-reports.ts'

export type NodeIdentity = Readonly<Record<(typeof identityFields)[number], string>>

export interface HealthReport {
  /** Errors come first, so that truncation cannot hide the node's severity. */
  readonly problems: readonly ProblemSummary[]
  readonly totals: TrafficTotals
  /** Some of the failed peers. A node that started after a failure does not have that peer in its member list. */
  readonly downPeers: readonly NodeIdentity[]
  /** See `NodeConfig.revision`. */
  readonly configRevision?: string | undefined
  /** The space of the node's kept copies. Absent if it keeps none by its settings. */
  readonly kept?: { readonly usedBytes: number; readonly budgetBytes: number }
  /** The state of each prefetch. Absent without `prefetch.enabled`. */
  readonly prefetches?: readonly (typeof prefetchStates)[number][]
  readonly upstreams?: readonly UpstreamView[]
  /** See `StatusView.seesFailures`. */
  readonly seesFailures?: boolean
  /** Set if the report was shortened for a datagram: the number of problem codes in the complete one. */
  readonly problemCodes?: number
}

export interface NodeLoad {
  readonly lastHour: TrafficBytes
  readonly uploadBytesPerSecond: number
  /** Absent unless it was requested. */
  readonly health?: HealthReport
  /** The number of running pulls, if it was requested. */
  readonly pullCount?: number
  /** Their details, which only a stream carries. */
  readonly pulls?: readonly ImagePull[]
  /** Identifies the list of unlisted images, if it was requested. Nodes with the same list have the same ID, which is never 0. */
  readonly unlistedId?: number
  /** The list, which only a stream carries. */
  readonly unlisted?: readonly UnlistedImage[]
  /** The number of images without a live holder, if it was requested. */
  readonly lostCount?: number
  /** Their names, which only a stream carries. */
  readonly lost?: readonly LostName[]
}

export interface LoadQuery {
  readonly withHealth: boolean
  /** Requests the complete health report on a stream. */
  readonly withDetails?: boolean
  readonly withPulls?: boolean
  readonly withUnlisted?: boolean
  readonly withLost?: boolean
  /** Requests a check of the sender's registry port before the response. */
  readonly checkPort?: boolean
  /** The sender's roll call, which the response acknowledges. */
  readonly rollCall?: RollCall
}

export type LoadMessage =
  | ({ readonly type: 'query'; readonly id: number } & LoadQuery)
  | { readonly type: 'response'; readonly id: number; readonly load: NodeLoad }

/** Distinguishes load messages from membership and flight messages on the same UDP port. */
export const loadVersion = 0xf2

const messageType = { query: 1, response: 2 } as const
/** `lastHour` and `totals` each start a run of fields in the order of `trafficKinds`. */
const field = {
  type: 1,
  id: 2,
  lastHour: 3,
  rate: 7,
  withHealth: 8,
  sinceMs: 9,
  totals: 10,
  problem: 14,
  downPeer: 15,
  rollCall: 16,
  pull: 17,
  withPulls: 18,
  checkPort: 19,
  pullCount: 20,
  configRevision: 21,
  keptBytes: 30,
  keptBudgetBytes: 31,
  withUnlisted: 40,
  unlistedId: 41,
  unlisted: 42,
  /** One digit for each prefetch: the index of its state. */
  prefetches: 50,
  upstream: 60,
  withDetails: 70,
  problemCodes: 71,
  seesFailures: 80,
  waitingPull: 90,
  withLost: 91,
  lostCount: 92,
  lost: 93,
} as const
/** The fields with a number, besides those before `problem`. */
const numberFields: ReadonlySet<number> = new Set([
  field.withPulls,
  field.checkPort,
  field.pullCount,
  field.keptBytes,
  field.keptBudgetBytes,
  field.withUnlisted,
  field.unlistedId,
  field.withDetails,
  field.problemCodes,
  field.withLost,
  field.lostCount,
])
const unlistedField = { reference: 1, reason: 2 } as const
export const maxUnlisted = 1_000
const maxReferenceLength = 800
const rollCallField = { source: 1, expected: 2, unnamed: 3, missing: 4 } as const
const missingField = { name: 1, forMs: 2 } as const
/** Numbered from 1. */
const identityFields = ['name', 'peerId', 'version', 'zone'] as const
/** The list of failed peers is truncated like a message, with this length per entry. */
const downPeerLength = 128
/** This many codes fit into a datagram without their messages. */
const maxShortenedProblems = 20
const maxProblems = 256
const maxUpstreams = 256
/** The latest time that a `Date` can hold. */
const maxTimeMs = 8.64e15

/**
 * Encodes a message. Unless it lists pulls or images, its texts and lists are truncated until it fits into one datagram.
 * @param maxWholeBytes the size up to which a health report stays complete
 */
export function encodeLoadMessage(
  message: LoadMessage,
  maxWholeBytes = maxDatagramBodySizeBytes,
): Uint8Array {
  function encode(maxLength: number): Uint8Array {
    const writer = new FieldWriter().uint(field.type, messageType[message.type]).uint(field.id, message.id)
    if (message.type === 'query') writeQuery(writer, message, maxLength)
    else writeLoad(writer, message.load, maxLength)
    return writer.finishVersioned(loadVersion)
  }
  const whole = encode(Infinity)
  if (whole.length <= maxWholeBytes) return whole
  if (message.type === 'response' && (message.load.pulls ?? message.load.unlisted ?? message.load.lost))
    return whole
  for (let maxLength = maxDatagramBodySizeBytes; ; maxLength = Math.floor(maxLength * 0.8)) {
    const body = encode(maxLength)
    if (body.length <= maxDatagramBodySizeBytes || maxLength === 0) return body
  }
}

function writeQuery(writer: FieldWriter, query: LoadQuery, maxNames: number): void {
  const { withHealth, withPulls, checkPort, rollCall } = query
  writer.bool(field.withHealth, withHealth).bool(field.withPulls, withPulls).bool(field.checkPort, checkPort)
  writer.bool(field.withUnlisted, query.withUnlisted).bool(field.withDetails, query.withDetails)
  writer.bool(field.withLost, query.withLost)
  writer.messages(
    field.rollCall,
    rollCall === undefined ? [] : [rollCall],
    (entry, { source, expected, missing, unnamed }) => {
      const named = missing.slice(0, maxNames)
      entry.string(rollCallField.source, source).uint(rollCallField.expected, expected)
      entry.uint(rollCallField.unnamed, unnamed + missing.length - named.length)
      entry.messages(rollCallField.missing, named, (node, { name, forMs }) => {
        node.string(missingField.name, name).uint(missingField.forMs, forMs)
      })
    },
  )
}

function writeLoad(writer: FieldWriter, load: NodeLoad, maxMessageLength: number): void {
  const { lastHour, uploadBytesPerSecond, health } = load
  for (const [index, kind] of trafficKinds.entries()) {
    writer.uint(field.lastHour + index, lastHour[kind]).uint(field.totals + index, health?.totals[kind])
  }
  writer.uint(field.rate, Math.round(uploadBytesPerSecond)).uint(field.sinceMs, health?.totals.sinceMs)
  const { running = [], waiting = [] } = Object.groupBy(load.pulls ?? [], ({ isWaiting }) =>
    isWaiting ? 'waiting' : 'running',
  )
  writer.uint(field.pullCount, load.pullCount)
  writer.messages(field.pull, running, writePull).messages(field.waitingPull, waiting, writePull)
  writer.uint(field.lostCount, load.lostCount).messages(field.lost, load.lost ?? [], writeLostName)
  writer.uint(field.unlistedId, load.unlistedId)
  writer.messages(field.unlisted, load.unlisted ?? [], (entry, { reference, reason }) => {
    entry.string(unlistedField.reference, reference.slice(0, maxReferenceLength))
    entry.uint(unlistedField.reason, unlistedReasons.indexOf(reason))
  })
  writer.string(field.configRevision, health?.configRevision).bool(field.seesFailures, health?.seesFailures)
  writer.uint(field.keptBytes, health?.kept?.usedBytes).uint(field.keptBudgetBytes, health?.kept?.budgetBytes)
  const states = health?.prefetches?.map((state) => prefetchStates.indexOf(state))
  writer.string(field.prefetches, states?.join('').slice(0, maxMessageLength))
  writer.messages(field.upstream, reportedUpstreams(health?.upstreams ?? [], maxMessageLength), writeUpstream)
  const downPeers = health?.downPeers.slice(0, Math.ceil(maxMessageLength / downPeerLength)) ?? []
  writer.messages(field.downPeer, downPeers, (entry, peer) => {
    for (const [index, key] of identityFields.entries()) entry.string(index + 1, peer[key])
  })
  if (health === undefined) return
  const { problems } = health
  const isShortened = maxMessageLength < Infinity
  const listed = isShortened
    ? problems.slice(0, maxShortenedProblems).map((one) => shortenedProblem(one, maxMessageLength))
    : problems
  writer.messages(field.problem, listed, writeProblem)
  if (isShortened) writer.uint(field.problemCodes, problems.length)
}

/**
 * Returns undefined for an unknown message type.
 * @throws StarlingError WIRE_MALFORMED
 */
export function decodeLoadMessage(body: Uint8Array): LoadMessage | undefined {
  const numbers = new Map<number, number>()
  const problems: ProblemSummary[] = []
  const downPeers: NodeIdentity[] = []
  const pulls: ImagePull[] = []
  const upstreams: UpstreamView[] = []
  const unlisted: UnlistedImage[] = []
  const lost: LostName[] = []
  let rollCall: RollCall | undefined
  const optional: {
    -readonly [Key in
      | 'configRevision'
      | 'prefetches'
      | 'upstreams'
      | 'problemCodes'
      | 'seesFailures']?: NonNullable<HealthReport[Key]>
  } = {}
  readVersioned(
    body,
    (part) => {
      if (part.number < field.problem || numberFields.has(part.number)) numbers.set(part.number, part.uint())
      else if (part.number === field.rollCall) rollCall = readRollCall(part)
      else if (part.number === field.pull && pulls.length < maxPullsPerNode) pulls.push(readPull(part))
      else if (part.number === field.waitingPull && pulls.length < maxPullsPerNode)
        pulls.push({ ...readPull(part), isWaiting: true })
      else if (part.number === field.unlisted && unlisted.length < maxUnlisted)
        unlisted.push(readUnlisted(part))
      else if (part.number === field.lost && lost.length < maxReportedLost) lost.push(...readLostName(part))
      else if (part.number === field.configRevision) optional.configRevision = part.string()
      else if (part.number === field.seesFailures) optional.seesFailures = part.bool()
      else if (part.number === field.prefetches)
        optional.prefetches = [...part.string()].flatMap((digit) => prefetchStates[Number(digit)] ?? [])
      else if (part.number === field.upstream && upstreams.length < maxUpstreams)
        upstreams.push(readUpstream(part))
      else if (part.number === field.downPeer) downPeers.push(readIdentity(part))
      else if (part.number === field.problem && problems.length < maxProblems)
        problems.push(readProblem(part))
    },
    loadVersion,
  )
  const read = (number: number): number => numbers.get(number) ?? 0
  const readTraffic = (first: number): TrafficBytes => {
    const bytes = noTraffic()
    for (const [index, kind] of trafficKinds.entries()) bytes[kind] = read(first + index)
    return bytes
  }
  const id = read(field.id)
  if (read(field.type) === messageType.query)
    return {
      type: 'query',
      id,
      withHealth: read(field.withHealth) !== 0,
      withPulls: read(field.withPulls) !== 0,
      checkPort: read(field.checkPort) !== 0,
      ...(numbers.has(field.withUnlisted) && { withUnlisted: true }),
      ...(numbers.has(field.withLost) && { withLost: true }),
      ...(numbers.has(field.withDetails) && { withDetails: true }),
      ...(rollCall && { rollCall }),
    }
  if (read(field.type) !== messageType.response) return undefined
  const totals = { ...readTraffic(field.totals), sinceMs: Math.min(read(field.sinceMs), maxTimeMs) }
  const space = numbers.has(field.keptBudgetBytes) && {
    kept: { usedBytes: read(field.keptBytes), budgetBytes: read(field.keptBudgetBytes) },
  }
  if (upstreams.length > 0) optional.upstreams = upstreams
  if (numbers.has(field.problemCodes)) optional.problemCodes = read(field.problemCodes)
  const load = {
    lastHour: readTraffic(field.lastHour),
    uploadBytesPerSecond: read(field.rate),
    ...(numbers.has(field.sinceMs) && { health: { problems, totals, downPeers, ...optional, ...space } }),
    ...(numbers.has(field.pullCount) && { pullCount: read(field.pullCount), pulls }),
    ...(numbers.has(field.unlistedId) && { unlistedId: read(field.unlistedId), unlisted }),
    ...(numbers.has(field.lostCount) && { lostCount: read(field.lostCount), lost }),
  }
  return { type: 'response', id, load }
}

function readRollCall(entry: Field): RollCall {
  const rollCall = { source: '', expected: 0, unnamed: 0, missing: [] as MissingNode[] }
  entry.fields(maxDatagramBodySizeBytes, (part) => {
    if (part.number === rollCallField.source) rollCall.source = part.string()
    else if (part.number === rollCallField.expected) rollCall.expected = part.uint()
    else if (part.number === rollCallField.unnamed) rollCall.unnamed = part.uint()
    else if (part.number === rollCallField.missing) rollCall.missing.push(readMissing(part))
  })
  return rollCall
}

function readUnlisted(entry: Field): UnlistedImage {
  const image = { reference: '', reason: unlistedReasons[0] as UnlistedImage['reason'] }
  entry.fields(maxDatagramBodySizeBytes, (part) => {
    if (part.number === unlistedField.reference) image.reference = part.string(maxReferenceLength)
    else if (part.number === unlistedField.reason) image.reason = unlistedReasons[part.uint()] ?? 'no-holder'
  })
  return image
}

function readMissing(entry: Field): MissingNode {
  const node = { name: '', forMs: 0 }
  entry.fields(maxDatagramBodySizeBytes, (part) => {
    if (part.number === missingField.name) node.name = part.string()
    else if (part.number === missingField.forMs) node.forMs = part.uint()
  })
  return node
}

function readIdentity(entry: Field): NodeIdentity {
  const peer = { name: '', peerId: '', version: '', zone: '' }
  entry.fields(maxDatagramBodySizeBytes, (part) => {
    const key = identityFields[part.number - 1]
    if (key !== undefined) peer[key] = part.string()
  })
  return peer
}
