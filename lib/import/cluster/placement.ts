// Chooses the nodes that keep the pinned copies of an import.

import { hash } from 'node:crypto'
import { StarlingError } from '../../core/errors.ts'
import { maxRecordedNodes, nodeKey, repairCommand } from '../../core/import-record.ts'
import { bestFor, type Platform, parsePlatform } from '../../core/platform.ts'
import { someOf } from '../../core/some-of.ts'
import { orderAcrossZones } from '../../spread/plan/zone-order.ts'
import type { StagedBuild, StepMessage } from './messages.ts'

export const defaultCopies = 2

export interface SurveyedCluster {
  readonly surveys: ReadonlyMap<string, StepMessage<'survey'>>
  readonly unreachable: readonly string[]
  /** The nodes that could not store a copy. */
  readonly failed: readonly string[]
}

/** Whether one build replaces another of the same name. An empty list stands for every platform. */
export function overlaps(a: readonly string[], b: readonly string[]): boolean {
  return a.length === 0 || b.length === 0 || a.some((platform) => b.includes(platform))
}

export function canRun(machine: string, platforms: readonly string[]): boolean {
  const parse = (text: string): Platform[] => [parsePlatform(text)].filter((one) => typeof one === 'object')
  const images = platforms.flatMap(parse).map((platform) => ({ platform }))
  return images.length === 0 || parse(machine).some((host) => bestFor(images, host) !== undefined)
}

/** Drops the builds that a later archive of the same command replaces. */
export function newestBuilds(builds: readonly StagedBuild[]): StagedBuild[] {
  return builds.filter(
    ({ name, platforms }, index) =>
      !builds.slice(index + 1).some((later) => later.name === name && overlaps(later.platforms, platforms)),
  )
}

/**
 * Prefers nodes that can run the build, then other zones, then nodes that have it or its predecessor, which shares most layers.
 * @throws StarlingError NOT_FOUND if too few nodes can keep a copy, USAGE if a repair would undo a later import
 */
export function placeBuild(
  build: StagedBuild,
  cluster: SurveyedCluster,
  nowMs: number,
): StepMessage<'placement'> {
  const { name, platforms, copies, stagedAs } = build
  const members = [...cluster.surveys].map(([node, survey]) => ({
    ...survey,
    peerId: node,
    isReachable: true,
    isStaged: survey.staged.includes(stagedAs),
    isNative: canRun(survey.platform, platforms),
    importedMs: Math.max(
      0,
      ...survey.records.flatMap((one) =>
        one.name === name && overlaps(one.platforms, platforms) ? one.importedMs : [],
      ),
    ),
    rank: hash('sha256', `${name} ${node}`),
  }))
  const [newest] = members.toSorted((a, b) => b.importedMs - a.importedMs)
  const importedMs = build.importedMs ?? Math.max(nowMs, (newest?.importedMs ?? 0) + 1)
  if (newest !== undefined && newest.importedMs > importedMs) {
    const hint = `run: ${repairCommand(name, newest.peerId)}`
    throw new StarlingError('USAGE', `${newest.peerId} has a later import of ${name}`, { hint })
  }
  const usable = members
    .filter(({ peerId }) => !cluster.failed.includes(peerId))
    .sort((a, b) => b.importedMs - a.importedMs || (a.rank < b.rank ? -1 : 1))
  const staged = new Set(usable.flatMap(({ peerId, isStaged }) => (isStaged ? [peerId] : [])))
  const ordered = (native: boolean) =>
    orderAcrossZones(
      usable.filter(({ isNative }) => isNative === native),
      staged,
    )
  const natives = members.filter(({ isNative }) => isNative).length
  const isEveryNative = copies === 'all' && natives > 0
  const wanted = copies === 'all' ? natives || defaultCopies : Number(copies)
  const nodes = [...ordered(true), ...(isEveryNative ? [] : ordered(false))]
    .slice(0, wanted)
    .map(({ peerId }) => peerId)
    .sort()
  if (nodes.length < (build.isRequired ? wanted : Math.max(1, Math.min(wanted, members.length)))) {
    const lacking = [...cluster.failed, ...cluster.unreachable]
    throw new StarlingError(
      'NOT_FOUND',
      `only ${nodes.length} of ${wanted} copies of ${name} are possible, so nothing was imported`,
      {
        hint: `lower --copies${lacking.length > 0 ? `, or repair ${someOf(lacking, 5)}` : ''}`,
      },
    )
  }
  const keysOf = (names: readonly string[]) => names.slice(0, maxRecordedNodes).map(nodeKey)
  return {
    stagedAs,
    nodes,
    record: {
      name,
      copies,
      importedMs,
      platforms,
      holders: keysOf(nodes),
      missed: keysOf(cluster.unreachable),
    },
  }
}
