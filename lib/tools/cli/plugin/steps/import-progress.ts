// The parts of an import that every node performs.

import { setTimeout as delay } from 'node:timers/promises'
import { keyOf } from '../../../../base/archive/import-entries.ts'
import type { NodeConfig } from '../../../../base/core/config.ts'
import { importsClient } from '../../../../images/import/cluster/client.ts'
import type { BuildProgress } from '../../../../images/import/cluster/reconciler.ts'
import type { PlacedBuild, StepResult } from './protocol.ts'
import type { PodStep, StepCall } from './step.ts'

/** Without any downloaded byte for this long, the command leaves the rest to the cluster. */
const stallTimeoutMs = 60_000
const pollIntervalMs = { first: 25, max: 500 } as const

export const apply: PodStep<'apply'> = async ({ placed }, call) => {
  await declarePlaced(call.config, placed)
  return await awaitOwnPart(call, placed)
}

export async function declarePlaced(config: NodeConfig, placed: readonly PlacedBuild[]): Promise<void> {
  const byRole = Map.groupBy(placed, ({ nodes }) => (nodes.includes(config.node.name) ? 'hold' : 'release'))
  for (const [role, group] of byRole)
    await importsClient(config.ops.socket).declare(
      group.map(({ build }) => build),
      role,
    )
}

/** Polls until every build is done or the node stalls. The result omits builds that a later entry has replaced. */
export async function awaitBuilds(
  { config, progress }: StepCall,
  placed: readonly PlacedBuild[],
  isDone: (state: BuildProgress, nodes: readonly string[]) => boolean,
): Promise<BuildProgress[]> {
  const node = importsClient(config.ops.socket)
  const nodesByKey = new Map(placed.map(({ build, nodes }) => [keyOf(build), nodes]))
  let last = { position: '', atMs: 0 }
  for (let waitMs: number = pollIntervalMs.first; ; waitMs = Math.min(pollIntervalMs.max, waitMs * 1.1)) {
    const all = await node.progress(placed.map(({ build }) => build.name))
    const states = all.filter(({ build }) => nodesByKey.has(keyOf(build)))
    const open = states.filter((state) => !isDone(state, nodesByKey.get(keyOf(state.build)) ?? []))
    const download = open.find((state) => state.download)?.download
    const position = `${open.length} ${download?.readBytes}`
    if (position !== last.position) last = { position, atMs: performance.now() }
    if (open.length === 0 || performance.now() - last.atMs > stallTimeoutMs) return states
    if (download !== undefined) progress(download)
    await delay(waitMs)
  }
}

/** Returns the cause if this node cannot pin a copy or move a tag now, and the names that still point to other builds. */
export async function awaitOwnPart(
  call: StepCall,
  placed: readonly PlacedBuild[],
): Promise<StepResult<'apply'>> {
  const states = await awaitBuilds(
    call,
    placed,
    ({ isPending, failure }) => !isPending || failure !== undefined,
  )
  const failed = states.find(({ isPending, failure }) => isPending || failure !== undefined)
  const outdated = states.flatMap(({ build, outdatedMs }) => (outdatedMs < 0 ? [] : build.name))
  if (failed === undefined) return { outdated, failure: undefined }
  const cause = failed.failure ?? `it received no data for ${stallTimeoutMs / 1000} s`
  return { outdated, failure: `${call.config.node.name} cannot store ${failed.build.name} yet: ${cause}` }
}
