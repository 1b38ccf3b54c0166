// The parts of an import that every node performs.

import { setTimeout as delay } from 'node:timers/promises'
import { type Build, isBuild, keyOf } from '../../../base/archive/import-entries.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { importsClient } from '../../../images/import/cluster/client.ts'
import type { StepInput } from '../../../images/import/cluster/messages.ts'
import type { BuildProgress } from '../../../images/import/cluster/reconciler.ts'
import { createProgressLine } from '../progress.ts'
import { entriesIn } from './config-map.ts'
import type { StepCall } from './step.ts'

/** Without any downloaded byte for this long, the command leaves the rest to the cluster. */
const stallTimeoutMs = 60_000
const pollIntervalMs = { first: 25, max: 500 } as const

export interface PlacedBuild {
  readonly build: Build
  readonly nodes: readonly string[]
}

export function placedBuilds(input: StepInput): PlacedBuild[] {
  const entries = entriesIn(input, 'patch')
  return input.all('placement').flatMap(({ key, nodes }) => {
    const build = entries.get(key)
    return build !== undefined && isBuild(build) ? { build, nodes } : []
  })
}

export async function declarePlaced({ config }: StepCall, placed: readonly PlacedBuild[]): Promise<void> {
  const byRole = Map.groupBy(placed, ({ nodes }) => (nodes.includes(config.node.name) ? 'hold' : 'release'))
  for (const [role, group] of byRole)
    await importsClient(config.ops.socket).declare(
      group.map(({ build }) => build),
      role,
    )
}

/** Polls until every build is done or the node stalls. The result omits builds that a later entry has replaced. */
export async function awaitBuilds(
  { config, options }: StepCall,
  placed: readonly PlacedBuild[],
  isDone: (state: BuildProgress, nodes: readonly string[]) => boolean,
): Promise<BuildProgress[]> {
  const node = importsClient(config.ops.socket)
  const nodesByKey = new Map(placed.map(({ build, nodes }) => [keyOf(build), nodes]))
  const line = createProgressLine(`copying to ${config.node.name}`, options.progress)
  let last = { position: '', atMs: 0 }
  for (let waitMs: number = pollIntervalMs.first; ; waitMs = Math.min(pollIntervalMs.max, waitMs * 1.1)) {
    const all = await node.progress(placed.map(({ build }) => build.name))
    const states = all.filter(({ build }) => nodesByKey.has(keyOf(build)))
    const open = states.filter((state) => !isDone(state, nodesByKey.get(keyOf(state.build)) ?? []))
    const download = open.find((state) => state.download)?.download
    const position = `${open.length} ${download?.readBytes}`
    if (position !== last.position) last = { position, atMs: performance.now() }
    if (open.length === 0 || performance.now() - last.atMs > stallTimeoutMs) {
      line.end()
      return states
    }
    if (download !== undefined) line.show(download)
    await delay(waitMs)
  }
}

/** Returns an error if this node cannot pin a copy or move a tag now, and the names that still point to other builds. */
export async function awaitOwnPart(
  call: StepCall,
  placed: readonly PlacedBuild[],
): Promise<{ outdated: string[]; error?: StarlingError }> {
  const states = await awaitBuilds(
    call,
    placed,
    ({ isPending, failure }) => !isPending || failure !== undefined,
  )
  const failed = states.find(({ isPending, failure }) => isPending || failure !== undefined)
  const outdated = states.flatMap(({ build, outdatedMs }) => (outdatedMs < 0 ? [] : build.name))
  if (failed === undefined) return { outdated }
  const cause = failed.failure ?? `it received no data for ${stallTimeoutMs / 1000} s`
  const message = `${call.config.node.name} cannot store ${failed.build.name} yet: ${cause}`
  return { outdated, error: new StarlingError('NOT_FOUND', message) }
}
