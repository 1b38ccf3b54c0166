// Queries the running pods, for the plans that stop or replace them.

import type { PodObject } from './plan/objects.ts'
import { isPodReady } from './plan/rollout.ts'
import type { ClusterTools } from './tools.ts'

/** A pod that hangs must not delay its own removal for long. */
const queryTimeoutMs = 15_000
/** The pod of a node that has just failed still counts as ready. */
const queriedPods = 2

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
