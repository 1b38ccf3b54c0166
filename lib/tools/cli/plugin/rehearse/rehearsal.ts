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
import { eligibilityOf } from './plan/eligibility.ts'
import type { ClusterLookups } from './plan/kubelet.ts'
import type { ListedNode } from './plan/objects.ts'
import { type RehearsalReport, reportOf, type StartFinding, unrehearsedCode } from './plan/report.ts'
import { type HasSecret, judgeStart, queriesOf, type RehearsedNode } from './plan/verdict.ts'
import { type RehearsedWorkload, titleOf } from './plan/workloads.ts'
import { readData } from './read-data.ts'

/** Each is one kubectl process, which mostly waits. */
const concurrentNodes = 25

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
  const eligible = new Map<RehearsedWorkload, string[]>()
  const byNode = new Map<string, RehearsedWorkload[]>()
  for (const listed of cluster.workloads) {
    const workload = { ...listed, images: listed.images.filter(isAffected) }
    if (workload.images.length === 0) continue
    const nodes = cluster.nodes.filter(eligibilityOf(workload)).map(({ metadata }) => metadata.name)
    if (nodes.length > 0 || !options.selectsNodes) eligible.set(workload, nodes)
    for (const node of nodes) byNode.getOrInsert(node, []).push(workload)
  }

  const responses = new Map<string, NodeResponse | undefined | Error>()
  const pullsOf = (workloads: readonly RehearsedWorkload[]) =>
    new Map(
      workloads
        .flatMap((workload) =>
          workload.images.flatMap(({ image }) => queriesOf(workload, image, cluster.hasSecret)),
        )
        .map((query) => [keyOf(query), query]),
    )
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

  const findings: StartFinding[][] = []
  await forEachBounded(byNode, concurrentNodes, async ([node, workloads]) => {
    const response = responses.get(node)
    if (response === undefined || response instanceof Error)
      return void findings.push(unrehearsed(node, workloads, response))
    const reports = data ? response.reports.map(data.apply) : response.reports
    const keys = [...pullsOf(workloads).keys()]
    findings.push(await judgeNode(node, workloads, { ...response, reports }, keys, cluster))
  })
  return { ...reportOf(eligible, findings.flat()), ...(data && { data: data.summary }) }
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
  const waiting = new Map(
    findings.flatMap(({ workload, image, obstacle }) =>
      obstacle.outcome === 'fails'
        ? queriesOf(workload, image, cluster.hasSecret).map((one) => [keyOf(one), workload] as const)
        : [],
    ),
  )
  return judge({
    ...alone,
    reportOf(query) {
      const report = alone.reportOf(query)
      const [blocker] = (report.blockedBy ?? []).flatMap((index) => waiting.get(keys[index] ?? '') ?? [])
      return blocker === undefined ? report : { ...report, obstacle: report.obstacle ?? blockedBy(blocker) }
    },
  })
}

const blockedBy = (workload: RehearsedWorkload): StartObstacle => ({
  outcome: 'fails',
  code: 'blocked-by-pod',
  reason: `the node does not serve this private image while a pod of ${titleOf(workload)} waits for it there`,
  fix: 'fix that workload, or scale it down in an outage',
})

/** @param error undefined if the node has no pod of Starling */
function unrehearsed(
  node: string,
  workloads: readonly RehearsedWorkload[],
  error: Error | undefined,
): StartFinding[] {
  const unknown: StartObstacle = {
    outcome: 'unknown',
    code: unrehearsedCode,
    // Without the node's name, the nodes with one cause share one problem.
    reason:
      error === undefined
        ? 'the node has no pod of Starling'
        : describeError(error).replace(` on ${node} `, ' '),
    fix: `see ${advice.plugin('status')}`,
  }
  const noMirror: StartObstacle = { ...unknown, outcome: 'fails', code: 'no-mirror' }
  return workloads.flatMap((workload) =>
    workload.images.map(({ image, pullPolicy }) => {
      const obstacle = error === undefined && pullPolicy === 'Always' ? noMirror : unknown
      return { workload, image, node, obstacle }
    }),
  )
}
