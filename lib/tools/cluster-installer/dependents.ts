// Queries the running pods, for the plans that stop or replace them.

import type { ClusterHealthView } from '../../base/core/activity-view.ts'
import type { ProblemCode } from '../../base/core/problems.ts'
import type { PodObject } from './plan/objects.ts'
import { isPodReady } from './plan/rollout.ts'
import type { ClusterTools } from './tools.ts'

/** A pod that hangs must not delay its own removal for long. */
const queryTimeoutMs = 15_000
/** The pod of a node that has just failed still counts as ready. */
const queriedPods = 2

/** The nodes' problems with these codes. Undefined if no pod responds. */
export async function findProblems(tools: ClusterTools, codes: readonly ProblemCode[]) {
  const health = await queryPods<ClusterHealthView>(tools, 'status', '--cluster')
  return health?.nodes.flatMap(({ name: node, problems = [] }) =>
    problems
      .filter(({ code }) => codes.some((one) => one === code))
      .map(({ message }) => ({ node, message })),
  )
}

/** The names of the imports. Undefined if no pod can list them. */
export async function listImports(tools: ClusterTools): Promise<string[] | undefined> {
  return (await queryPods<{ imports: { name: string }[] }>(tools, 'imports'))?.imports.map(({ name }) => name)
}

async function queryPods<T>(tools: ClusterTools, ...command: readonly string[]): Promise<T | undefined> {
  const pods = (await tools.listNamed<PodObject>('pods', 'starling')).filter(isPodReady)
  const options = { ignoresExitCode: true, timeoutMs: queryTimeoutMs }
  const query = async ({ metadata }: PodObject) =>
    JSON.parse(await tools.starling(metadata.name, [...command, '--output=json'], options))
  return Promise.any(pods.slice(0, queriedPods).map(query)).catch(() => undefined)
}
