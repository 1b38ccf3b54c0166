// `kubectl starling rehearse`: reads the cluster with the operator's permissions, and reaches each node through its pod.

import { forEachBounded } from '../../../../base/core/bounded.ts'
import { describeError, StarlingError } from '../../../../base/core/errors.ts'
import { canonicalRegistry } from '../../../../base/core/reference.ts'
import { hasStoppedPods } from '../../../cluster-installer/plan/paused.ts'
import type { ClusterTools } from '../../../cluster-installer/tools.ts'
import { type OutputFormat, print } from '../../output.ts'
import { createProgressLine } from '../../progress.ts'
import { type AgentPod, agentPods } from '../agent-pods.ts'
import { callStep } from '../call-step.ts'
import { listObjects, pauseMessage, requireDaemonSet } from '../find-pod.ts'
import type { PluginSession } from '../session.ts'
import { type ApiReader, openApiReader } from './api-reader.ts'
import type { ListedNode, ListedObject } from './plan/objects.ts'
import { findWorkloads, listedResources, type RehearsedWorkload } from './plan/workloads.ts'
import { exitCodeOfReport, type RehearsedCluster, rehearse } from './rehearsal.ts'
import { rehearsalText } from './text.ts'

/** Without a terminal, a line of progress appears at most this often. */
const progressIntervalMs = 10_000
const concurrentRequests = 16

export interface RehearseOptions {
  readonly workloadNamespace?: readonly string[]
  readonly registry?: readonly string[]
  readonly node?: readonly string[]
  readonly selector?: string
  readonly readData?: boolean
  readonly output: OutputFormat
}

/** Sets the exit code of `exitCodeOfReport`. @throws StarlingError NOT_FOUND, OPS_UNAVAILABLE, INSTALL_FAILED */
export async function rehearseOutage(session: PluginSession, options: RehearseOptions): Promise<void> {
  const { tools, context } = session
  const daemonSet = await requireDaemonSet(tools)
  if (hasStoppedPods(daemonSet)) throw new StarlingError('OPS_UNAVAILABLE', pauseMessage())
  const [own, objects, nodes] = await Promise.all([
    listObjects(tools, 'pods'),
    listWorkloadObjects(tools, options.workloadNamespace),
    listNodes(tools, options),
  ])
  const listed = [daemonSet, ...own, ...objects] as ListedObject[]
  const workloads = findWorkloads(listed, daemonSet.metadata.uid)
  await using api = openApiReader(tools)
  const cluster = {
    workloads,
    nodes,
    ...(await lookupsOf(api, workloads, nodes)),
    ...stepsIn(session, agentPods(own)),
  }
  const line = createProgressLine({ note: context.note, intervalMs: progressIntervalMs })
  const report = await rehearse(cluster, {
    registries: options.registry?.map(canonicalRegistry),
    readsData: options.readData === true,
    selectsNodes: options.node !== undefined || options.selector !== undefined,
    signal: tools.signal,
    progress: (what, done, total) => line.show(`rehearsing: ${done} of ${total} ${what}`),
  }).finally(line.end)
  if (report.workloads.length === 0)
    throw new StarlingError('NOT_FOUND', 'no workload matches the selected registries and nodes', {
      hint: 'specify a registry as in the names of its images, with any port',
    })
  print(context, options.output, report, rehearsalText)
  context.setExitCode(exitCodeOfReport(report))
}

/** A partial list would pass the workloads that it lacks, so each refusal ends the command. */
async function listWorkloadObjects(
  tools: ClusterTools,
  namespaces: readonly string[] | undefined,
): Promise<ListedObject[]> {
  const resources = listedResources.join(',')
  if (namespaces === undefined)
    return tools.list<ListedObject>(resources, '--all-namespaces').catch((error: unknown) => {
      if (!/forbidden/i.test(describeError(error))) throw error
      throw new StarlingError('INSTALL_FAILED', 'you may not list the workloads of all namespaces', {
        hint: 'select yours with --workload-namespace',
        cause: error,
      })
    })
  const objects: ListedObject[][] = []
  for (const namespace of new Set(namespaces)) {
    objects.push(await tools.inNamespace(namespace).list<ListedObject>(resources))
    // Every namespace has a service account.
    if (objects.at(-1)?.length === 0)
      throw new StarlingError('NOT_FOUND', `the namespace ${namespace} does not exist`, {
        hint: 'see kubectl get namespaces',
      })
  }
  return objects.flat()
}

async function listNodes(
  tools: ClusterTools,
  { node: names, selector }: RehearseOptions,
): Promise<ListedNode[]> {
  const nodes = await tools.list<ListedNode>(
    'nodes',
    ...(selector === undefined ? [] : [`--selector=${selector}`]),
  )
  const missing = names?.find((name) => !nodes.some(({ metadata }) => metadata.name === name))
  if (missing === undefined && nodes.length > 0)
    return nodes.filter(({ metadata }) => names?.includes(metadata.name) ?? true)
  const wanted = [missing && `the name ${missing}`, selector && `the labels ${selector}`]
    .filter(Boolean)
    .join(' and ')
  throw new StarlingError('NOT_FOUND', `no node has ${wanted}`, {
    hint: 'see kubectl get nodes --show-labels',
  })
}

async function lookupsOf(
  api: ApiReader,
  workloads: readonly RehearsedWorkload[],
  nodes: readonly ListedNode[],
) {
  const once = <Result>(read: (first: string, second: string) => Promise<Result>) => {
    const results = new Map<string, Promise<Result>>()
    return (first: string, second = '') =>
      results.getOrInsertComputed(`${first}/${second}`, () => read(first, second))
  }
  const exists = new Map<string, boolean | undefined>()
  const secrets = new Map(
    workloads.flatMap(({ namespace, pullSecrets }) =>
      pullSecrets.map((name) => [`${namespace}/${name}`, { namespace, name }]),
    ),
  )
  await forEachBounded(secrets, concurrentRequests, async ([key, { namespace, name }]) => {
    exists.set(key, await api.hasPullSecret(namespace, name))
  })
  return {
    hasSecret: (namespace: string, name: string) => exists.get(`${namespace}/${name}`),
    secretUid: once(api.secretUid),
    kubeletPolicy: once(async (node) => {
      const version = nodes.find(({ metadata }) => metadata.name === node)?.status?.nodeInfo?.kubeletVersion
      // The checks exist from 1.33, but are an alpha feature until 1.35.
      const minor = Number(/^v1\.(\d+)/.exec(version ?? '')?.[1])
      const policy = minor < 33 ? undefined : await api.kubeletPolicy(node)
      return policy ?? (minor < 35 ? { name: 'NeverVerify', allowlist: [] } : undefined)
    }),
  }
}

function stepsIn(
  session: PluginSession,
  pods: readonly AgentPod[],
): Pick<RehearsedCluster, 'query' | 'read'> {
  const byNode = Map.groupBy(pods, ({ node }) => node)
  function podOn(node: string): AgentPod {
    const [pod] = byNode.get(node) ?? []
    if (pod?.state === 'Running') return pod
    throw new StarlingError('OPS_UNAVAILABLE', `Starling's pod is not running (${pod?.state})`)
  }
  return {
    async query(node, pulls, listsBlobs) {
      if (!byNode.has(node)) return undefined
      const response = await callStep(session, podOn(node), 'rehearse', { pulls, listsBlobs })
      if (response.reports.length === pulls.length) return response
      throw new StarlingError(
        'WIRE_MALFORMED',
        `${node} sent ${response.reports.length} of ${pulls.length} results`,
      )
    },
    read: async (node, blobs) => (await callStep(session, podOn(node), 'read-blobs', { blobs })).reads,
  }
}
