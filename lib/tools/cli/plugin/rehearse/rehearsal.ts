// Queries each node for the pulls of its eligible workloads, and combines the responses with the cluster's facts.

import { advice } from '../../../../base/core/advice.ts'
import { forEachBounded } from '../../../../base/core/bounded.ts'
import { describeError } from '../../../../base/core/errors.ts'
import { tryParseReference } from '../../../../base/core/reference.ts'
import type {
  BlobRead,
  NeededBlob,
  PullQuery,
  RehearsedPull,
  StartObstacle,
} from '../../../../base/core/rehearsal.ts'
import { exitCodes } from '../../context.ts'
import { eligibilityOf } from './plan/eligibility.ts'
import type { ClusterLookups } from './plan/kubelet.ts'
import type { ListedNode } from './plan/objects.ts'
import {
  obstacleOutcomes,
  podlessCodes,
  type RehearsalReport,
  reportOf,
  type StartFinding,
  unrehearsedCode,
} from './plan/report.ts'
import { type HasSecret, judgeStart, queriesOf, type RehearsedNode } from './plan/verdict.ts'
import { type RehearsedWorkload, titleOf } from './plan/workloads.ts'
import { readData } from './read-data.ts'

/** Each is one kubectl process, which waits for several seconds while its node probes the peers. */
const concurrentNodes = 50

export interface NodeResponse {
  /** In the order of the queries. */
  readonly reports: readonly RehearsedPull[]
  readonly hasBootEntry: boolean
}

/** The cluster, as the operator may see it. A call to a node rejects if that node cannot be rehearsed. */
export interface RehearsedCluster extends ClusterLookups {
  readonly workloads: readonly RehearsedWorkload[]
  readonly nodes: readonly ListedNode[]
  readonly hasSecret: HasSecret
  /** Undefined if the node has no pod of Starling. */
  query(node: string, pulls: readonly PullQuery[], listsBlobs: boolean): Promise<NodeResponse | undefined>
  read(node: string, blobs: readonly NeededBlob[]): Promise<readonly BlobRead[]>
}

export interface RehearsalOptions {
  /** The registries that fail. Undefined means all. */
  readonly registries: readonly string[] | undefined
  readonly readsData: boolean
  /** The cluster has further nodes, so a workload without an eligible one is skipped. */
  readonly selectsNodes: boolean
  readonly signal: AbortSignal | undefined
  progress(what: string, done: number, total: number): void
}

const keyOf = ({ image, namespace, pullSecrets, hasCredentials }: PullQuery) =>
  `${image} ${namespace} ${hasCredentials} ${pullSecrets.join(' ')}`

export async function rehearse(
  cluster: RehearsedCluster,
  options: RehearsalOptions,
): Promise<RehearsalReport> {
  const { registries, readsData } = options
  const isAffected = ({ image }: { image: string }) =>
    registries?.includes(tryParseReference(image)?.registry ?? '') ?? true
  const nodesOf = (workload: RehearsedWorkload) =>
    cluster.nodes.filter(eligibilityOf(workload)).map(({ metadata }) => metadata.name)
  const eligible = new Map<RehearsedWorkload, string[]>()
  const byNode = new Map<string, RehearsedWorkload[]>()
  for (const listed of cluster.workloads) {
    const workload = { ...listed, images: listed.images.filter(isAffected) }
    if (workload.images.length === 0) continue
    const nodes = nodesOf(workload)
    if (nodes.length > 0 || !options.selectsNodes) eligible.set(workload, nodes)
    for (const node of nodes) byNode.getOrInsert(node, []).push(workload)
  }

  const responses = new Map<string, NodeResponse | undefined | Error>()
  // A workload sends the same queries to each of its nodes.
  const queries = new Map<RehearsedWorkload, (readonly [key: string, query: PullQuery])[]>()
  const keyedQueriesOf = (workload: RehearsedWorkload) =>
    workload.images
      .flatMap(({ image }) => queriesOf(workload, image, cluster.hasSecret))
      .map((query) => [keyOf(query), query] as const)
  const pullsOf = (workloads: readonly RehearsedWorkload[]) =>
    new Map(workloads.flatMap((workload) => queries.getOrInsertComputed(workload, keyedQueriesOf)))
  await forEachBounded(byNode, concurrentNodes, async ([node, workloads]) => {
    const pulls = [...pullsOf(workloads).values()]
    responses.set(node, await cluster.query(node, pulls, readsData).catch((error: Error) => error))
    options.signal?.throwIfAborted()
    options.progress('nodes', responses.size, byNode.size)
  })
  const reportsOf = (response: NodeResponse | undefined | Error) =>
    response instanceof Error ? [] : (response?.reports ?? [])
  const data = readsData
    ? await readData(
        new Map(Array.from(responses, ([node, one]) => [node, reportsOf(one)])),
        cluster,
        options,
      )
    : undefined

  const starling = cluster.workloads.find(({ isStarling }) => isStarling)
  const included = new Set(starling && nodesOf(starling))
  const findings: StartFinding[][] = []
  await forEachBounded(byNode, concurrentNodes, async ([node, workloads]) => {
    const response = responses.get(node)
    if (response === undefined)
      return void findings.push(unrehearsed(node, workloads, obstaclesWithoutPod(!included.has(node))))
    if (response instanceof Error)
      return void findings.push(unrehearsed(node, workloads, obstaclesAfter(response, node)))
    const reports = data ? response.reports.map(data.apply) : response.reports
    const keys = [...pullsOf(workloads).keys()]
    findings.push(await judgeNode(node, workloads, { ...response, reports }, keys, cluster))
  })
  return { ...reportOf(eligible, findings.flat()), ...(data && { data: data.summary }) }
}

/** An unchecked workload does not fail the run, because the default settings leave Starling's own pod unchecked. */
export function exitCodeOfReport({ fails, unknown }: RehearsalReport): number {
  if (fails > 0) return exitCodes.failed
  return unknown > 0 ? exitCodes.noNode : exitCodes.ok
}

/** @param keys those of the node's queries */
async function judgeNode(
  name: string,
  workloads: readonly RehearsedWorkload[],
  { reports, hasBootEntry }: NodeResponse,
  keys: readonly string[],
  cluster: RehearsedCluster,
): Promise<StartFinding[]> {
  const byKey = new Map(keys.map((key, index) => [key, reports[index] ?? {}]))
  const alone: RehearsedNode = { name, hasBootEntry, reportOf: (query) => byKey.get(keyOf(query)) ?? {} }
  async function judge(node: RehearsedNode): Promise<StartFinding[]> {
    const findings: StartFinding[] = []
    for (const workload of workloads)
      for (const wanted of workload.images) {
        const obstacle = await judgeStart(workload, wanted, node, cluster)
        if (obstacle !== undefined) findings.push({ workload, image: wanted.image, node: name, obstacle })
      }
    return findings
  }
  const findings = await judge(alone)
  if (!reports.some(({ blockedBy }) => blockedBy?.length)) return findings
  // A pod blocks other pulls only if it waits, and the node cannot know whether the kubelet's cache starts it.
  const waiting = Map.groupBy(
    findings.flatMap((finding) =>
      queriesOf(finding.workload, finding.image, cluster.hasSecret).map((query) => ({ ...finding, query })),
    ),
    ({ query }) => keyOf(query),
  )
  return judge({
    ...alone,
    reportOf(query) {
      const report = alone.reportOf(query)
      const blockers = (report.blockedBy ?? []).flatMap((index) => waiting.get(keys[index] ?? '') ?? [])
      const [blocker] = blockers.sort((a, b) => rankOf(a) - rankOf(b))
      return blocker === undefined ? report : { ...report, obstacle: report.obstacle ?? blockedBy(blocker) }
    },
  })
}

const rankOf = ({ obstacle }: StartFinding) => obstacleOutcomes.indexOf(obstacle.outcome)

/** The result is as certain as the wait of the blocking pod. */
const blockedBy = ({ workload, obstacle }: StartFinding): StartObstacle => ({
  outcome: obstacle.outcome,
  code: 'blocked-by-pod',
  reason: `the node does not serve this private image while a pod of ${titleOf(workload)} waits for it there`,
  fix: 'fix that workload, or keep it scaled down in an outage',
})

/** Without a mirror, only a pod that always pulls is known to fail, because the node may have the other images. */
function unrehearsed(
  node: string,
  workloads: readonly RehearsedWorkload[],
  obstacles: { readonly always: StartObstacle; readonly others: StartObstacle },
): StartFinding[] {
  return workloads.flatMap((workload) =>
    workload.images.map(({ image, pullPolicy }) => {
      const obstacle = pullPolicy === 'Always' ? obstacles.always : obstacles.others
      return { workload, image, node, obstacle }
    }),
  )
}

const unavailable = (reason: string): StartObstacle => ({
  outcome: 'unknown',
  code: unrehearsedCode,
  reason,
  fix: `see ${advice.plugin('status')}`,
})

function obstaclesAfter(error: Error, node: string) {
  // Without the node's name, the nodes with one cause share one problem.
  const obstacle = unavailable(describeError(error).replace(` on ${node} `, ' '))
  return { always: obstacle, others: obstacle }
}

function obstaclesWithoutPod(isExcluded: boolean) {
  const others: StartObstacle = isExcluded
    ? {
        outcome: 'unchecked',
        code: podlessCodes.excluded,
        reason: 'the node is excluded from Starling, so it pulls directly from the registries',
        fix: 'run Starling there, or keep these workloads off the node; to rehearse without it, use --selector',
      }
    : unavailable('the node has no pod of Starling')
  const code = isExcluded ? podlessCodes.excluded : podlessCodes.missing
  return { always: { ...others, outcome: 'fails', code } as const, others }
}
