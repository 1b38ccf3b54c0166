// The steps of `kubectl starling remove`.

import { setTimeout as delay } from 'node:timers/promises'
import { keyOf } from '../../../../base/archive/import-entries.ts'
import type { NodeConfig } from '../../../../base/core/config.ts'
import { StarlingError } from '../../../../base/core/errors.ts'
import { withImportLock } from '../../../../images/copies/lock.ts'
import { importsClient } from '../../../../images/import/cluster/client.ts'
import { selectedBy } from '../../../../images/import/name-plan.ts'
import { findBuilds, findHoldings, type Holding, removeImage } from '../../../../images/import/remove.ts'
import { forgetLost } from '../../../../images/import/remove-kept.ts'
import { readBuildsArgument } from '../../image-arguments.ts'
import type { PodStep } from './step.ts'

/** A removal waits for the node's running download. After this time, the command leaves it to the node. */
const removalTimeoutMs = 300_000
const pollIntervalMs = 100

/** The result is not merged, so that a repeated removal reaches a node or a ConfigMap that missed the first one. */
export const listEntries: PodStep<'entries'> = async (_, { config }) => {
  const entries = (await importsClient(config.ops.socket).survey([])).flatMap((node) => node.entries)
  return { entries: [...new Map(entries.map((entry) => [keyOf(entry), entry])).values()], nowMs: Date.now() }
}

export const survey: PodStep<'survey'> = async ({ images, allBuilds }, { config }) => {
  const all = [...images]
  for (const text of allBuilds) all.push(...(await findBuilds(config, readBuildsArgument(text))))
  const holdings: Holding[] = []
  for (const image of all) {
    const found = await findHoldings(config, image)
    // A build that has vanished since its listing would be reported as a failure.
    const isHeld = found.some(({ stored, isLost }) => isLost || selectedBy(image, stored).length > 0)
    if (isHeld || images.includes(image)) holdings.push(...found)
  }
  return { holdings }
}

export const deleteBuilds: PodStep<'delete'> = async ({ ended, deleted }, { config, note }) => {
  const node = importsClient(config.ops.socket)
  for (const { entry, digests } of ended) await node.remove(entry, digests)
  const names = new Set(ended.map(({ entry }) => entry.name))
  if (names.size > 0) await awaitRemovals(config, names)
  const onWait = () => note(`waiting for an import on ${config.node.name}`)
  for (const { image, digests } of deleted.filter(({ image }) => !names.has(image)))
    await withImportLock(config.dataDir, { onWait }, () => removeImage(config, image, { digests }))
  for (const { image } of deleted) await forgetLost(config, image)
  return {}
}

/** @throws StarlingError STORE_UNAVAILABLE */
async function awaitRemovals(config: NodeConfig, names: ReadonlySet<string>): Promise<void> {
  const node = importsClient(config.ops.socket)
  for (const untilMs = performance.now() + removalTimeoutMs; ; await delay(pollIntervalMs)) {
    const pending = (await node.removals()).find(({ name }) => names.has(name))
    if (pending === undefined) return
    const cause = pending.failure ?? (performance.now() > untilMs ? 'another import is running' : undefined)
    if (cause !== undefined)
      throw new StarlingError(
        'STORE_UNAVAILABLE',
        `${config.node.name} cannot remove ${pending.name} yet: ${cause}`,
      )
  }
}
