import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { fastestSnapshotter } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import { defaultModes } from '../support/installed.ts'
import { measure } from '../support/limits.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { ingestedBytes, type Lab, type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'
import { assertRoles, mib, sharedCopies } from './flights-lab.ts'

const [currentNodes, releasedNodes] = [4, 3]
const startTimeoutMs = 90_000
/** The download takes three seconds, so the other nodes join it in mid-transfer. */
const [sizeBytes, bytesPerSecond] = [24 * mib, 8 * mib]

describe('nodes of this version and of the last release', {
  skip: skipLab || skipWithoutReleased(),
}, () => {
  let lab: Lab
  before(async () => {
    const bin = await releasedBin()
    lab = await startLab({
      settings: defaultModes,
      nodes: currentNodes + releasedNodes,
      started: 0,
      cri: true,
      registryKind: 'token',
      bytesPerSecond,
      snapshotter: fastestSnapshotter(),
    })
    for (const { starling } of lab.nodes.slice(currentNodes)) starling.bin = bin
    await Promise.all(lab.nodes.map(({ starling }) => starling.start(startTimeoutMs)))
    await lab.cluster.waitWhole(undefined, startTimeoutMs)
  })
  after(() => lab?.[Symbol.asyncDispose]())

  const registryBytes = () =>
    lab.nodes.reduce((sum, { starling }) => sum + lab.proxy.bytesOf(starling.name), 0)

  /** Pulls a new image on all nodes, and returns the copies that the registry sent. */
  async function rollOut(tag: string, first?: LabNode): Promise<number> {
    const image = await realisticImage({ seed: tag, layerCount: 14, sizeBytes })
    await lab.push(`team/app:${tag}`, image)
    const bytesBefore = registryBytes()
    const isDownloading = async ({ containerd }: LabNode) => {
      const sizes = await Promise.all(image.layers.map(({ digest }) => ingestedBytes(containerd, digest)))
      return sizes.some((size) => size > 0)
    }
    const pullAll = () => {
      const joining =
        first &&
        eventually(() => isDownloading(first), {
          what: 'the first download',
          intervalMs: 20,
          timeoutMs: 30_000,
        })
      return Promise.all(
        lab.nodes.map(async (node) => {
          if (node !== first) await joining
          await kubeletPull(node, `${registry}/team/app:${tag}`)
        }),
      )
    }
    await assertRoles(lab, image.layers, pullAll, lab.nodes.slice(0, currentNodes))
    return sharedCopies(lab, image.pulledBytes, registryBytes() - bytesBefore)
  }

  for (const [name, index] of [
    ['this version starts', 0],
    ['the last release starts', currentNodes],
    ['all start together', undefined],
  ] as const)
    it(`share a download when ${name}`, async () => {
      const copies = await rollOut(
        `first-${index ?? 'none'}`,
        index === undefined ? undefined : lab.node(index),
      )
      assert.ok(copies >= 1, `the registry sent ${copies} copies`)
      measure(`copies when ${name}`, copies, { atMost: 1.1 })
    })
})
