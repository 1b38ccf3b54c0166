import assert from 'node:assert/strict'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { realisticImage } from '../support/realistic-image.ts'
import type { History } from './plan.ts'
import { removeImage, startPull } from './pull.ts'
import type { Testbed } from './testbed.ts'

/** The testbeds on which a round has started. */
const used = new WeakSet<Testbed>()

/** Call this before each round. @param name unique among the testbed's rounds */
export async function prepareHistory(testbed: Testbed, history: History, name: string): Promise<void> {
  if (history === 'fresh' && used.has(testbed)) await restartEmpty(testbed)
  if (history === 'warm' && !used.has(testbed)) await rollOut(testbed, `earlier-${name}`)
  used.add(testbed)
}

/** All nodes stop first, because a running node would pass on its measurements. */
export async function restartEmpty({ nodes, cluster }: Testbed): Promise<void> {
  await Promise.all(nodes.map(({ starling }) => starling.stop()))
  for (const { starling } of nodes) {
    const dataDir = join(starling.dir, 'data')
    for (const entry of await readdir(dataDir)) await rm(join(dataDir, entry), { recursive: true })
  }
  await Promise.all(nodes.map(({ starling }) => starling.start()))
  await cluster.waitWhole()
}

async function rollOut(testbed: Testbed, seed: string): Promise<void> {
  const image = await realisticImage({ seed, sizeBytes: 24 * 2 ** 20 })
  const reference = await testbed.push(`team/${seed}`, image)
  const pulls = testbed.nodes.map((node) => startPull(node, reference, image.host.config.digest).result)
  for (const { error } of await Promise.all(pulls)) assert.equal(error, undefined)
  await Promise.all(testbed.nodes.map((node) => removeImage(node, reference)))
}
