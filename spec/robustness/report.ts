import type { LogLine } from '../support/cluster/node-process.ts'
import { faults } from './faults.ts'
import { type RoundPlan, replayCommand, selectorOf } from './plan.ts'
import {
  delayMsOf,
  mebibytes,
  quarantineViolations,
  registryViolations,
  seconds,
  violationsOf,
} from './pull-limits.ts'
import { allowedCopies, registryLimitBytes } from './registry-limit.ts'
import { type RoundResult, runRound } from './round.ts'
import type { Testbed } from './testbed.ts'
import { excerptOf, repeatedLayers, saveTimeline, takeTimeline } from './timeline.ts'

export interface RoundReport {
  /** One line. */
  readonly summary: string
  /** The violations, the replay command and the most relevant log lines. Undefined if the round passed. */
  readonly failure: string | undefined
  readonly pullCount: number
  readonly violationCount: number
  /** Bytes that the nodes delivered from peers to their containerds. */
  readonly peerBytes: number
}

/** Describes how the pulls of a round violate a rule. */
type Judge = (result: RoundResult) => string[]

const maxAttempts = 4

/**
 * Runs a round and checks it. A round whose fault missed the transfer is checked too, and then repeated. It fails if the
 * last attempt also misses. The merged logs of a failed round are saved under `.tmp/robustness`. With
 * `STARLING_KEEP_LOGS=1`, those of every round are, at debug level.
 * @throws Error with the replay command if the round cannot finish, for example because a node crashed
 */
export async function checkRound(
  testbed: Testbed,
  plan: RoundPlan,
  judge: Judge = limitViolations,
  attempt = 0,
): Promise<RoundReport> {
  const result = await runRound(testbed, plan, attempt).catch((error: unknown) => {
    const message = `${testbed.cluster.logTails()}\nRound ${plan.round} could not finish: ${String(error)}`
    throw new Error(`${message}\nReplay: ${replayCommand(plan, testbed.registryKind)}`, { cause: error })
  })
  const timeline = await takeTimeline(testbed, result.times.started, marksOf(result))
  if (process.env.STARLING_KEEP_LOGS === '1') await diagnose(testbed, result, timeline)
  const violations = [...judge(result), ...wrongQuarantines(result)]
  if (result.missed && violations.length === 0) {
    if (attempt + 1 < maxAttempts) return checkRound(testbed, plan, judge, attempt + 1)
    violations.push(`the fault missed the transfer in all ${maxAttempts} attempts`)
  }
  const peerBytes = timeline
    .filter(({ msg, peers }) => msg === 'request' && Array.isArray(peers) && peers.length > 0)
    .reduce((sum, { bytes }) => sum + Number(bytes), 0)
  return {
    summary: summarize(result, peerBytes, attempt),
    failure:
      violations.length === 0
        ? undefined
        : [...violations, ...(await diagnose(testbed, result, timeline))].join('\n'),
    pullCount: result.comparisons.length,
    violationCount: violations.length,
    peerBytes,
  }
}

export const limitOf = ({ plan, image }: RoundResult) =>
  registryLimitBytes(allowedCopies(plan), image.pulledBytes)

/** No pull fails or is late, and the registry sends only the copies that the fault requires. */
const limitViolations: Judge = (result) => [
  ...violationsOf(result.comparisons),
  ...registryViolations(result.registryBytes, limitOf(result)),
]

function wrongQuarantines({ plan, image, victim, quarantines }: RoundResult): string[] {
  const damage = faults[plan.fault].corrupts && { name: victim, digest: image.largestLayer.digest }
  return quarantineViolations(quarantines, damage)
}

function summarize(result: RoundResult, peerBytes: number, attempt: number): string {
  const { plan, image, victim, missed, comparisons, registryBytes } = result
  const delayMs = Math.max(...comparisons.map(delayMsOf))
  const timing = { before: 'before the pulls', during: 'during the pulls', after: 'after its pull' }[
    plan.timing
  ]
  return [
    `round ${plan.round}: ${selectorOf(plan)} on ${victim} ${missed ? 'after the transfer' : timing}`,
    ...(attempt === 0 ? [] : [`attempt ${attempt + 1}`]),
    `${mebibytes(image.pulledBytes)} in ${image.layers.length} layers`,
    `holders: ${plan.holderCount}`,
    `${mebibytes(peerBytes)} from peers`,
    `${mebibytes(registryBytes)} from the registry (limit ${mebibytes(limitOf(result))})`,
    `longest delay ${seconds(delayMs)}`,
    ...(comparisons.some(({ isRetry }) => isRetry) ? ["the victim's pull was retried"] : []),
  ].join(', ')
}

const marksOf = ({ times, victim }: RoundResult): LogLine[] => [
  { time: times.injected, level: 'warn', machine: victim, msg: 'FAULT INJECTED' },
  { time: times.repaired, level: 'warn', machine: victim, msg: 'FAULT REPAIRED' },
]

async function diagnose(
  { registryKind }: Testbed,
  { plan, image }: RoundResult,
  timeline: readonly LogLine[],
): Promise<string[]> {
  const file = await saveTimeline(`${plan.seed}-${plan.round}-${plan.fault}-${plan.role}`, timeline)
  return [
    `Replay: ${replayCommand(plan, registryKind)}`,
    `Complete logs: ${file}`,
    ...repeatedLayers(timeline, image.layers),
    ...excerptOf(timeline),
  ]
}
