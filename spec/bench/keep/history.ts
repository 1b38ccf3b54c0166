// The kept copies that a month of CI jobs leaves on a node.

import { randomBytes } from 'node:crypto'
import { ContainerdClient } from '../../../lib/adapters/stores/containerd/client.ts'
import { recordsOf } from '../../../lib/adapters/stores/containerd/kept-copies.ts'
import { maskBytes, maskLabel } from '../../../lib/adapters/stores/containerd/masked-blobs.ts'
import { createLease, createName } from '../../../lib/adapters/stores/containerd/records.ts'
import { forEachBounded } from '../../../lib/base/core/bounded.ts'
import { sourceLabel } from '../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../lib/base/core/image-writer.ts'
import { type KeptCopy, keptName, keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { userIdOf } from '../../../lib/base/core/pods.ts'
import { masksOf } from '../../../lib/images/keep/plan/masks.ts'
import { lease as leaseTerms } from '../../../lib/images/keep/plan/policy.ts'
import { registry } from '../../integration/containerd-lab.ts'
import { buildImage, type TestBlob } from '../../support/oci-image.ts'

const applications = 30
const intervalMs = 240_000
const user = userIdOf({ namespace: 'default', pullSecrets: [] })

export const tinyLayers = (count: number) => Array(count).fill({ sizeBytes: 100, gzip: true })
/** A node must have this image, or it would mask the common layers too. */
export const base = await buildImage({ seed: 'base', layers: tinyLayers(5) })

/** A build has five common layers and three of its own. The applications take turns. */
export async function ciBuild(index: number, layers = tinyLayers(3)) {
  const [repository, tag] = [`team/app-${index % applications}`, `${index}`]
  const image = await buildImage({ seed: tag, base, layers })
  return { repository, tag, image, name: `${registry}/${repository}:${tag}` }
}

/** Unlike `writeBlob`, this needs only one message, which matters for 50,000 blobs. */
async function commit(client: ContainerdClient, lease: string, data: Buffer, labels: Labels): Promise<void> {
  const stream = client.write(keptNamespace, lease)
  stream.end({ action: 2, ref: lease, offset: 0, total: data.length, data, labels })
  await stream.toArray()
}

const dataOf = async (blob: TestBlob) => Buffer.concat(await Array.fromAsync(blob.bytes()))

/** Writes the masked copies of the first `count` private builds, of which build 0 is the newest. */
export async function writeHistory(socket: string, count: number): Promise<void> {
  using client = new ContainerdClient(socket, 120_000)
  const [nowMs, suffix] = [Date.now(), randomBytes(maskBytes)]
  async function write(index: number): Promise<void> {
    const { repository, tag, image, name } = await ciBuild(index)
    const { digest, mediaType, size } = image.root
    const atMs = nowMs - (index + 1) * intervalMs
    const copy: KeptCopy = {
      registry,
      repository,
      digest,
      path: [],
      tags: [{ tag, atMs }],
      sinceMs: atMs,
      lastUsedMs: atMs,
      isImport: false,
      users: [{ id: user, lastUsedMs: atMs }],
      reason: 'use',
      untilMs: nowMs + leaseTerms.durationMs,
      masks: masksOf([...image.blobs.keys()].filter((part) => !base.blobs.has(part))) ?? '',
    }
    const { lease, leaseLabels, labels } = recordsOf(copy)
    const source = Object.fromEntries([sourceLabel({ registry, repository, digest, tag: undefined })])
    await createLease(client, keptNamespace, lease, leaseLabels)
    for (const [id, blob] of image.blobs) {
      if (!base.blobs.has(id)) {
        const masked = Buffer.concat([await dataOf(blob), suffix])
        await commit(client, lease, masked, { [maskLabel]: id, ...(id === digest && source) })
      } else if (index === 0) await commit(client, lease, await dataOf(blob), {})
      else await client.change('leaseAdd', { id: lease, resource: { id, type: 'content' } }, keptNamespace)
    }
    for (const one of [name, keptName(copy)])
      await createName(client, keptNamespace, { name: one, labels, target: { digest, mediaType, size } })
  }
  await write(0)
  await forEachBounded(Array(count).keys().drop(1), 4, write)
}
