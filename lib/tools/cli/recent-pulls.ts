import type { OpsClient } from '../../adapters/ops-client/client.ts'
import type { TransferView } from '../../base/core/activity-view.ts'
import { installCheckRepository } from '../../base/core/reference.ts'
import { isRoutineMiss, type RequestReason } from '../../base/core/request-reason.ts'

/** Each diagnosis sends a request that may count against the registry's rate limit. */
const maxDiagnoses = 3

/** The summary of a local pull's recent requests. */
export interface RecentPull {
  /** The image reference, with the tag or digest of the first request. */
  readonly image: string
  readonly startedAt: string
  readonly state: TransferView['state']
  /**
   * `incomplete`: the image has not been stored, because the pull failed or containerd is still working on it.
   * `present`: the node had the image before. `unknown`: the node has no record of the outcome.
   */
  readonly result: 'running' | 'complete' | 'present' | 'incomplete' | 'unknown'
  /** The registry's failure that may explain an incomplete pull. */
  readonly registryProblem: string | null
  /** Bytes served by the local mirror. */
  readonly bytes: number
  /** Size of the stored content that containerd fetched from the registry, or null if unknown. */
  readonly registryBytes: number | null
  /** Names of the nodes that served data. */
  readonly from: readonly string[]
  /** Number of manifests and blobs requested. `missed` counts those that fell back to the registry. */
  readonly parts: number
  readonly missed: number
  /** The most relevant reason: of a miss caused by a fault, else of any miss, else of a failure, else of the last request. */
  readonly reason: string
  readonly reasonCode: RequestReason | null
  /** Why the registry resolved the tag, or null if it did not. Tag resolution does not count as a download. */
  readonly tagReason: string | null
}

const isTag = ({ target }: TransferView) => !target.includes(':')

const startOf = ({ startedAt }: TransferView) => Date.parse(startedAt)

/**
 * Summarizes the pulls to which the node has assigned its recent requests, newest first. The installer's test is omitted: it stores no
 * image under the requested name, so it would appear as a failure.
 */
export function recentPulls(transfers: readonly TransferView[]): RecentPull[] {
  // A pull's first requests can start within the same millisecond.
  const own = transfers
    .filter(({ client, repository }) => client === null && repository !== installCheckRepository)
    .toSorted((a, b) => startOf(a) - startOf(b) || Number(isTag(b)) - Number(isTag(a)))
  const pulls = Map.groupBy(own, ({ pull }) => pull)
  return [...pulls.values()].map(pullOf).toReversed()
}

/** Queries the registry for the newest incomplete pulls that fell back to it and have no recorded explanation. */
export async function withDiagnoses(
  pulls: readonly RecentPull[],
  node: Pick<OpsClient, 'explain'>,
): Promise<RecentPull[]> {
  const unexplained = pulls
    .filter((pull) => pull === pulls.find(({ image }) => image === pull.image))
    .filter(
      ({ result, missed, registryProblem }) =>
        result === 'incomplete' && missed > 0 && registryProblem === null,
    )
    .slice(0, maxDiagnoses)
  return Promise.all(
    pulls.map(async (pull) => {
      if (!unexplained.includes(pull)) return pull
      const explained = await node.explain(pull.image).catch(() => undefined)
      const failure = explained?.steps.findLast(({ step, state }) => step === 'fallback' && state !== 'good')
      return failure === undefined ? pull : { ...pull, registryProblem: `checked now: ${failure.text}` }
    }),
  )
}

function resultOf(requests: readonly TransferView[], parts: readonly TransferView[]): RecentPull['result'] {
  const images = new Set(requests.map(({ image }) => image))
  if (images.has('stored')) return 'complete'
  if (!images.has('present')) return images.has('absent') ? 'incomplete' : 'unknown'
  // The node has an image of this name, but the pull may have failed to check or update it.
  const hasFailed = ({ state, sizeBytes, image, registryProblem, reasonCode }: TransferView) =>
    state === 'broken' ||
    reasonCode === 'registry-failed' ||
    (state === 'missed' && sizeBytes === null && (image !== 'present' || registryProblem !== undefined))
  return parts.some(hasFailed) ? 'incomplete' : 'present'
}

function pullOf(requests: readonly TransferView[]): RecentPull {
  // A target is often requested twice (HEAD then GET, or a retry). The last request decides its state.
  const last = [...new Map(requests.map((request) => [request.target, request])).values()]
  const content = last.filter((request) => !isTag(request))
  const parts = content.length === 0 ? last : content
  const missed = parts.filter(({ state }) => state === 'missed')
  const open = parts.find(({ state }) => state === 'running')
  const broken = parts.find(({ state }) => state === 'broken')
  const fault = missed.find(({ reasonCode }) => !isRoutineMiss(reasonCode))
  const decisive = fault ?? missed[0] ?? broken ?? parts.at(-1)
  const outage = missed.findLast(({ registryProblem }) => registryProblem !== undefined)?.registryProblem
  const result = open === undefined ? resultOf(requests, parts) : 'running'
  const [first] = requests
  const { registry = null, repository = '', target = '', startedAt = '' } = first ?? {}
  return {
    image: `${registry === null ? '' : `${registry}/`}${repository}${target.includes(':') ? '@' : ':'}${target}`,
    startedAt,
    state: open !== undefined ? 'running' : missed.length > 0 ? 'missed' : (broken?.state ?? 'done'),
    result,
    registryProblem:
      result === 'incomplete' && outage !== undefined ? `the registry was unreachable: ${outage}` : null,
    bytes: requests.reduce((sum, { bytes }) => sum + bytes, 0),
    registryBytes: missed.some(({ sizeBytes }) => sizeBytes !== null)
      ? missed.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0)
      : null,
    from: [...new Set(requests.flatMap(({ from }) => from))],
    parts: parts.length,
    missed: missed.length,
    tagReason:
      content.length === 0
        ? null
        : (last.find((one) => isTag(one) && one.state === 'missed')?.reason ?? null),
    reason: decisive?.reason ?? '',
    reasonCode: decisive?.reasonCode ?? null,
  }
}
