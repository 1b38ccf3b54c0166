import { advice } from '../../base/core/advice.ts'
import { isDigest } from '../../base/core/digest.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { Withdrawals } from './withdrawals.ts'

/** The finding and the first fix for each kind of withdrawal. */
const reports = {
  deleted: [
    (names: string) => `the cluster serves ${names}, which the registry no longer has`,
    'restore the image in its registry and pull it',
  ],
  refused: [
    (names: string) => `the registry now requires credentials for ${names}, which was public`,
    'give its pods a pull secret and deploy a newer build, make it public again',
  ],
  blocked: [
    (names: string) => `the registry blocks ${names}, so no node can pull it`,
    'deploy another build, lift the block in the registry',
  ],
} as const

/** One warning for each kind of withdrawal. */
export function withdrawalProblems(withdrawn: ReturnType<Withdrawals['list']>): Problem[] {
  const byState = Object.groupBy(withdrawn, ({ state }) => state)
  return (['deleted', 'refused', 'blocked'] as const).flatMap((state) => {
    const found = (byState[state] ?? []).map(
      ({ image: { registry, repository, reference } }) =>
        `${registry}/${repository}${isDigest(reference) ? '@' : ':'}${reference}`,
    )
    const names = [...new Set(found)].sort()
    if (names.length === 0) return []
    const removal = advice.command(`remove ${names.slice(0, 3).join(' ')} --all-builds`)
    const [finding, fix] = reports[state]
    return [problem('IMAGE_WITHDRAWN', finding(someOf(names, 3)), `${fix}, or run ${removal}`)]
  })
}
