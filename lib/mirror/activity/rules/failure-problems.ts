// Groups the failed pulls of a node and their pods by cause.

import type { UpstreamView } from '../../../base/core/activity-view.ts'
import { advice } from '../../../base/core/advice.ts'
import type { PodFacts } from '../../../base/core/pods.ts'
import {
  cannotPull,
  maxProblemPods,
  type Problem,
  problem,
  withSubjects,
} from '../../../base/core/problems.ts'
import type { RateLimit } from '../../../base/core/rate-limit.ts'
import { serverErrors } from '../../access/rules/pull-errors.ts'
import { mentions, type PulledName } from '../../access/rules/pulling-pods.ts'
import { diagnose, type FailureFacts, type Puller, type RepositoryFacts } from './pull-failure.ts'

const maxCauses = 16

export interface ReportedFailure {
  readonly name: PulledName
  /** The image's name, unless the settings hide it from peers. */
  readonly shown: string
  readonly facts: FailureFacts
  readonly repository: RepositoryFacts
  /** The last failed attempt, by the wall clock. */
  readonly atMs: number
  readonly pods: readonly PodFacts[]
}

export const namesOf = (failures: readonly Pick<ReportedFailure, 'shown'>[]): string[] =>
  [...new Set(failures.map(({ shown }) => shown))].sort()

/** The kubelet lists an error for each secret, and a valid one may only have met a limit or a server error. So those come first. */
const responses = [
  ['limited', /: (?:429|509)\b/],
  ['failed', new RegExp(`: ${serverErrors} `)],
  ['refused', /: 40[13] |: pull access denied/],
  ['missing', /: not found$/],
] as const

/** A pod's author controls parts of its error. So the error only selects the advice for that pod, and no report quotes it. */
function pullerOf({ namespace, pullSecrets, pullErrors }: PodFacts, name: PulledName): Puller {
  const errors = pullErrors.filter((text) => mentions(text, name))
  const [response] = responses.find(([, pattern]) => errors.some((text) => pattern.test(text))) ?? []
  return { secrets: pullSecrets.map((secret) => `${namespace}/${secret}`), response }
}

/** One problem for each cause. The last one has the images of all further causes. */
export function failureProblems(
  failures: readonly ReportedFailure[],
  upstreams: readonly Pick<UpstreamView, 'registry' | 'state' | 'since'>[],
  limitOf: (registry: string) => RateLimit | undefined,
): Problem[] {
  const states = new Map(upstreams.map((view) => [view.registry, view]))
  const diagnosed = failures.flatMap(({ name, shown, facts, repository, atMs, pods }) => {
    const { registry } = facts
    const { state, since = '' } = states.get(registry) ?? {}
    const hasRecovered = state === 'up' && Date.parse(since) > atMs
    const health = state === 'down' ? state : hasRecovered ? 'recovered' : 'other'
    return (pods.length > 0 ? pods : [undefined]).map((pod) => ({
      shown,
      registry,
      pod,
      ...diagnose(facts, health, {
        repository,
        limit: limitOf(registry),
        puller: pod && pullerOf(pod, name),
      }),
    }))
  })
  const causes = [...Map.groupBy(diagnosed, (one) => `${one.registry} ${one.reason} ${one.fix}`)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, same]) => same)
  const problemOf = (same: typeof diagnosed, cause: string, fix: string): Problem => {
    const images = namesOf(same)
    const pods = new Map(
      same.flatMap(({ pod }) => pod ?? []).map(({ uid, namespace, name }) => [uid, { namespace, name }]),
    )
    return {
      ...problem('PULL_FAILING', { summary: cannotPull(images), cause }, fix),
      images,
      ...(pods.size > 0 && { pods: [...pods.values()].slice(0, maxProblemPods) }),
    }
  }
  const problems = causes.slice(0, maxCauses).flatMap((same) =>
    same.slice(0, 1).map(({ registry, reason, fix, needsRegistry }) => {
      const subjects = [...new Set(same.flatMap((one) => one.subjects ?? []))].sort().slice(0, maxProblemPods)
      return {
        ...problemOf(same, reason, withSubjects(fix, subjects)),
        ...(subjects.length > 0 && { subjects }),
        ...(needsRegistry && { registry }),
      }
    }),
  )
  const others = causes.slice(maxCauses).flat()
  if (others.length === 0) return problems
  return [...problems, problemOf(others, 'the causes differ', `run ${advice.command('explain IMAGE')}`)]
}
