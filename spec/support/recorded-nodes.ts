// Restores the data directories and containerd stores of a release's nodes. fixtures/README.md describes the recordings.

import { Readable } from 'node:stream'
import { writeBlob } from '../../lib/adapters/stores/containerd/blob-write.ts'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import type { ImageMessage } from '../../lib/adapters/stores/containerd/protocol.ts'
import { createLease, createName, deleteLease } from '../../lib/adapters/stores/containerd/records.ts'
import type { Labels } from '../../lib/base/core/image-writer.ts'
import { type RecordedFiles, restoreFiles } from './recorded-files.ts'
import { readReleased } from './released-fixtures.ts'

interface RecordedNamespace {
  readonly images: readonly ImageMessage[]
  readonly leases: readonly { id: string; labels: Labels; blobs: readonly string[] }[]
  readonly blobs: readonly { labels: Labels; bytes: string }[]
}

export interface RecordedNode {
  readonly data: RecordedFiles
  readonly containerd: Readonly<Record<string, RecordedNamespace>>
}

export interface RecordedCluster {
  readonly recordedMs: number
  readonly nodes: readonly RecordedNode[]
  /** The mounted ConfigMap of imports. */
  readonly configMap?: RecordedFiles
}

/** For the `skip` option of a test that pulls a recorded image. */
export const skipRecordedImages = process.arch !== 'x64' && 'the recorded images are for amd64'

const yearMs = 365 * 86_400_000

/** Reads a recording as if the nodes had stopped `agoMs` ago, so that its copies and pins do not expire as the recording ages. */
export function recordedCluster(release: string, file: string, agoMs = 0): RecordedCluster {
  const recorded = readReleased<RecordedCluster>(release, file)
  const shiftMs = Date.now() - agoMs - recorded.recordedMs
  const shift = (timeMs: number) =>
    Math.abs(timeMs - recorded.recordedMs) < yearMs ? timeMs + shiftMs : timeMs
  return JSON.parse(
    JSON.stringify(recorded)
      .replaceAll(/\b\d{13}\b/g, (time) => String(shift(Number(time))))
      .replaceAll(/\b\d{10}\b/g, (seconds) => String(Math.floor(shift(Number(seconds) * 1000) / 1000)))
      .replaceAll(/\b\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => new Date(shift(Date.parse(time))).toISOString()),
  )
}

/** The node must be stopped. */
export async function restoreNode(
  { data, containerd }: RecordedNode,
  target: { readonly dataDir: string; readonly socket: string },
): Promise<void> {
  await restoreFiles(target.dataDir, data)
  using client = new ContainerdClient(target.socket)
  for (const [namespace, { images, leases, blobs }] of Object.entries(containerd)) {
    const lease = 'restoring'
    await createLease(client, namespace, lease, {})
    for (const { labels, bytes } of blobs)
      await writeBlob(
        client,
        { namespace, lease, ref: lease },
        Readable.from([Buffer.from(bytes, 'hex')]),
        labels,
      )
    for (const { id, labels, blobs } of leases) {
      await createLease(client, namespace, id, labels)
      for (const digest of blobs)
        await client.change('leaseAdd', { id, resource: { id: digest, type: 'content' } }, namespace)
    }
    for (const image of images) await createName(client, namespace, image)
    await deleteLease(client, namespace, lease)
  }
}
