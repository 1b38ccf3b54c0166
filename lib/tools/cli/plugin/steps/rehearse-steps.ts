// The steps of `kubectl starling rehearse`. The running node predicts the pulls, and the step adds the kubelet's cache.

import { readPullRecord } from '../../../../adapters/kubernetes/pull-records.ts'
import { createOpsClient } from '../../../../adapters/ops-client/client.ts'
import { ContainerdClient } from '../../../../adapters/stores/containerd/client.ts'
import { forEachBounded } from '../../../../base/core/bounded.ts'
import type { NodeConfig } from '../../../../base/core/config.ts'
import { tryParseReference } from '../../../../base/core/reference.ts'
import {
  type BlobRead,
  type KubeletRecord,
  type PullQuery,
  type RehearsalActions,
  rehearsalTimeoutMs,
} from '../../../../base/core/rehearsal.ts'
import type { PodStep } from './step.ts'

const concurrentImages = 8

const call = <Name extends keyof RehearsalActions>(
  { ops }: NodeConfig,
  action: Name,
  body: Parameters<RehearsalActions[Name]>[0],
) =>
  createOpsClient(ops.socket, rehearsalTimeoutMs[action]).admin<Awaited<ReturnType<RehearsalActions[Name]>>>(
    action,
    body,
  )

export const rehearse: PodStep<'rehearse'> = async ({ pulls, listsBlobs }, { config }) => {
  const [{ verdicts }, records] = await Promise.all([
    call(config, 'rehearse-pulls', { pulls, listsBlobs }),
    readRecords(config, pulls),
  ])
  return {
    reports: verdicts.map((verdict, index) => ({
      ...verdict,
      ...(records[index] && { record: records[index] }),
    })),
    hasBootEntry: config.boot !== undefined,
  }
}

export const readBlobs: PodStep<'read-blobs'> = async ({ blobs }, { config }) => {
  const reads: BlobRead[] = []
  for (const blob of blobs) reads.push(await call(config, 'rehearse-read', blob))
  return { reads }
}

/** Undefined for an image that the node lacks. @throws StarlingError STORE_UNAVAILABLE */
async function readRecords(
  { store }: NodeConfig,
  pulls: readonly PullQuery[],
): Promise<(KubeletRecord | undefined)[]> {
  const records: (KubeletRecord | undefined)[] = []
  if (store.type !== 'containerd') return records
  using client = new ContainerdClient(store.socket)
  await forEachBounded(pulls.entries(), concurrentImages, async ([index, pull]) => {
    const found = tryParseReference(pull.image) && (await client.criImage(pull.image))
    if (found) records[index] = await readPullRecord(process.env.STARLING_PULL_RECORDS_DIR, found.id, pull)
  })
  return records
}
