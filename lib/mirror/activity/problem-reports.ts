// Carries a node's problems in its health report, and presents them without cut texts or guessed fixes.

import type { NodeHealthView, UpstreamView } from '../../base/core/activity-view.ts'
import { advice } from '../../base/core/advice.ts'
import type { ReadyView, StatusView } from '../../base/core/ops-view.ts'
import { problemSummaries } from '../../base/core/problem-summaries.ts'
import {
  capitalized,
  causeSeparator,
  fixIndexOf,
  type Problem,
  type ProblemCode,
  problem,
  problemCatalog,
  problemsOf,
  type Severity,
} from '../../base/core/problems.ts'
import type { Field, FieldWriter } from '../../base/core/wire.ts'
import { maxPullsSizeBytes } from './pull-codec.ts'

/**
 * One occurrence of a problem, as it is sent to peers. Its `message` contains the summary, the cause and the fix, which the positions
 * below separate.
 */
export interface Occurrence
  extends Pick<Problem, 'message' | 'registry' | 'images' | 'pods' | 'subjects' | 'peerId'> {
  /** Where the cause begins, after the occurrence's own summary. Absent if it has none or is truncated. */
  readonly causeIndex?: number
  /** Where the message's own fix begins. Absent if it has none or is truncated. */
  readonly fixIndex?: number
}

/** All occurrences of one problem code on a node. Its own fields describe the first. */
export interface ProblemSummary extends Occurrence {
  readonly code: string
  readonly severity: Severity
  readonly count: number
  /** Absent in a shortened report. */
  readonly further?: readonly Occurrence[]
}

const field = {
  code: 1,
  isError: 2,
  count: 3,
  message: 4,
  fixIndex: 5,
  registry: 6,
  image: 7,
  further: 8,
  causeIndex: 9,
  /** `NAMESPACE/NAME` */
  pod: 10,
  peerId: 11,
  subject: 12,
} as const
const maxOccurrences = 32
/** Ends a truncated text. */
export const cutMark = '…'

/** Summarizes a node's problems for its peers, errors first. A node that is not ready or shares nothing always has one. */
export function summarizeProblems(
  { problemDetails, sharing }: Pick<StatusView, 'problemDetails' | 'sharing'>,
  { reasons }: ReadyView,
): ProblemSummary[] {
  const all = [...problemDetails]
  if (!all.some(({ severity }) => severity === 'error')) {
    if (sharing.active) all.push(...problemsOf('NODE_NOT_READY', ...reasons))
    else if (reasons.length === 0) all.push(problem('SHARING_OFF', sharing.reason))
  }
  return [...Map.groupBy(all, ({ code }) => code)]
    .map(([code, same]) => {
      const [first = { message: '' }, ...further] = same.slice(0, maxOccurrences).map(occurrenceOf)
      const { severity } = problemCatalog[code]
      return { code, severity, count: same.length, ...first, ...(further.length > 0 && { further }) }
    })
    .sort((a, b) => Number(b.severity === 'error') - Number(a.severity === 'error'))
}

function occurrenceOf(found: Problem): Occurrence {
  const { message, summary } = found
  const start = summary + causeSeparator
  const fixIndex = fixIndexOf(found)
  return {
    message,
    ...(message.startsWith(start) && { causeIndex: start.length }),
    ...(fixIndex && { fixIndex }),
    ...partsOf(found),
  }
}

const partsOf = ({ registry, images, pods, subjects, peerId }: Occurrence) => ({
  ...(registry && { registry }),
  ...(images && { images }),
  ...(pods && { pods }),
  ...(subjects && { subjects }),
  ...(peerId && { peerId }),
})

const podTexts = ({ pods = [] }: Occurrence) => pods.map(({ namespace, name }) => `${namespace}/${name}`)

/** Keeps only the first occurrence, and of a long one only the start of its message. */
export function shortenedProblem(
  { further: _, ...first }: ProblemSummary,
  maxLength: number,
): ProblemSummary {
  const { code, severity, count, message, images = [], subjects = [] } = first
  if ([[message], images, podTexts(first), subjects].every((texts) => texts.join().length <= maxLength))
    return first
  return { code, severity, count, message: message.slice(0, maxLength) + cutMark }
}

export function writeProblem(writer: FieldWriter, summary: ProblemSummary): void {
  writer.string(field.code, summary.code).bool(field.isError, summary.severity === 'error')
  writeOccurrence(writer.uint(field.count, summary.count), summary)
  writer.messages(field.further, summary.further ?? [], writeOccurrence)
}

function writeOccurrence(writer: FieldWriter, occurrence: Occurrence): void {
  const { message, causeIndex, fixIndex, registry, images = [], subjects = [], peerId } = occurrence
  writer.string(field.message, message).uint(field.causeIndex, causeIndex).uint(field.fixIndex, fixIndex)
  writer.string(field.registry, registry).strings(field.image, images).strings(field.subject, subjects)
  writer.strings(field.pod, podTexts(occurrence)).string(field.peerId, peerId)
}

interface OccurrenceFields {
  message: string
  causeIndex?: number
  fixIndex?: number
  registry?: string
  images?: string[]
  subjects?: string[]
  pods?: { namespace: string; name: string }[]
  peerId?: string
}

/** @throws StarlingError WIRE_MALFORMED */
export function readProblem(entry: Field): ProblemSummary {
  const summary = { code: '', severity: 'warning' as Severity, count: 1 }
  const first: OccurrenceFields = { message: '' }
  const further: OccurrenceFields[] = []
  entry.fields(maxPullsSizeBytes, (part) => {
    if (part.number === field.code) summary.code = part.string()
    else if (part.number === field.isError) summary.severity = part.bool() ? 'error' : 'warning'
    else if (part.number === field.count) summary.count = part.uint()
    else if (part.number !== field.further) readOccurrenceField(part, first)
    else if (further.length < maxOccurrences) {
      const next = { message: '' }
      part.fields(maxPullsSizeBytes, (inner) => readOccurrenceField(inner, next))
      further.push(next)
    }
  })
  return { ...summary, ...first, ...(further.length > 0 && { further }) }
}

function readOccurrenceField(part: Field, into: OccurrenceFields): void {
  if (part.number === field.message) into.message = part.string(maxPullsSizeBytes)
  else if (part.number === field.fixIndex) into.fixIndex = part.uint()
  else if (part.number === field.causeIndex) into.causeIndex = part.uint()
  else if (part.number === field.peerId) into.peerId = part.string()
  else if (part.number === field.registry) into.registry = part.string()
  else if (part.number === field.image) {
    into.images ??= []
    into.images.push(part.string())
  } else if (part.number === field.subject) {
    into.subjects ??= []
    into.subjects.push(part.string())
  } else if (part.number === field.pod) {
    const [namespace = '', name = ''] = part.string().split('/')
    into.pods ??= []
    into.pods.push({ namespace, name })
  }
}

interface Reporter {
  readonly name: string
  readonly upstreams: readonly UpstreamView[]
}

/** The summary, cause and fix of an occurrence. A newer node may report a code that this version does not define. */
export function findingOf(code: string, occurrence: Occurrence, generalFix: string) {
  const { message, causeIndex = 0, fixIndex } = occurrence
  return {
    summary: causeIndex
      ? message.slice(0, causeIndex - causeSeparator.length)
      : (problemSummaries[code as ProblemCode] ?? 'a newer version reports a problem'),
    cause: message.slice(causeIndex, fixIndex && fixIndex - '; '.length),
    fix: fixIndex ? capitalized(message.slice(fixIndex)) : generalFix,
  }
}

/** The entry for `NodeHealthView.problems`. */
export function problemView(summary: ProblemSummary, reporter: Reporter): NodeHealthView['problems'][number] {
  const { code, severity, count, further = [] } = summary
  const { name, upstreams } = reporter
  const statusFix = `On ${name}, run ${advice.command('status', name)}`
  const generalFix = problemCatalog[code as ProblemCode]?.fixOn(name)
  const viewOf = (one: Occurrence, fix = generalFix ?? statusFix) => ({
    message: one.message,
    ...findingOf(code, one, fix),
    ...partsOf(one),
  })
  const isCut = summary.message.endsWith(cutMark)
  const first = isCut
    ? viewOf({ message: "the node's report omits the details" }, statusFix)
    : viewOf(summary)
  // The list of registries has the facts that a shortened report omits here.
  const down = upstreams.filter(({ state }) => state === 'down')
  if (code === 'REGISTRY_UNREACHABLE' && further.length === 0 && down[0] && count === down.length)
    return { code, severity, count, registry: down[0].registry, ...first }
  const omitted = count - further.length - (isCut ? 0 : 1)
  return {
    code,
    severity,
    count,
    ...first,
    ...(further.length > 0 && { further: further.map((one) => viewOf(one)) }),
    ...(omitted > 0 && { omitted }),
  }
}
