// `--read-data`: one node reads each blob, however many nodes and workloads need it.

import { forEachBounded } from '../../../../base/core/bounded.ts'
import { describeError } from '../../../../base/core/errors.ts'
import type { BlobRead, NeededBlob, RehearsedPull, StartObstacle } from '../../../../base/core/rehearsal.ts'
import type { RehearsalReport } from './plan/report.ts'

const concurrentNodes = 10
/** Each batch is one call, after which the progress advances. */
const blobsPerBatch = 100

export interface DataResult {
  readonly summary: NonNullable<RehearsalReport['data']>
  /** Adds the obstacle of a pull that needs a blob without an intact copy. */
  apply(report: RehearsedPull): RehearsedPull
}

export async function readData(
  reports: ReadonlyMap<string, readonly RehearsedPull[]>,
  cluster: { read(node: string, blobs: readonly NeededBlob[]): Promise<readonly BlobRead[]> },
  options: {
    readonly signal: AbortSignal | undefined
    progress(what: string, done: number, total: number): void
  },
): Promise<DataResult> {
  // A node that has the blob reads it without any traffic.
  const readers = new Map<string, { node: string; blob: NeededBlob }>()
  for (const [node, ofNode] of reports)
    for (const blob of ofNode.flatMap(({ blobs = [] }) => blobs)) {
      const known = readers.get(blob.digest)
      if (known === undefined || (blob.isLocal && !known.blob.isLocal))
        readers.set(blob.digest, { node, blob })
    }

  const results = new Map<string, BlobRead | Error>()
  const byNode = Map.groupBy(readers.values(), ({ node }) => node)
  await forEachBounded(byNode, concurrentNodes, async ([node, assigned]) => {
    for (let at = 0; at < assigned.length; at += blobsPerBatch) {
      const blobs = assigned.slice(at, at + blobsPerBatch).map(({ blob }) => blob)
      const read = await cluster.read(node, blobs).catch((error: Error) => error)
      options.signal?.throwIfAborted()
      for (const [index, { digest }] of blobs.entries())
        results.set(
          digest,
          read instanceof Error ? read : (read[index] ?? new Error('the node sent no result')),
        )
      options.progress('blobs', results.size, readers.size)
    }
  })

  function obstacleOf({ digest }: NeededBlob): StartObstacle[] {
    const result = results.get(digest)
    if (result instanceof Error) {
      const reason = `${digest} was not read: ${describeError(result)}`
      return [{ outcome: 'unknown', code: 'unread-blob', reason, fix: 'repeat the rehearsal' }]
    }
    if (result?.isIntact) return []
    const fix = 'while the registry is up, remove the image from its holders, and pull it again'
    return [
      { outcome: 'fails', code: 'corrupt-blob', reason: `no node returns an intact copy of ${digest}`, fix },
    ]
  }

  const read = [...results].flatMap(([digest, result]) =>
    result instanceof Error ? [] : { digest, ...result },
  )
  return {
    summary: {
      blobs: read.length,
      sizeBytes: read.reduce((sum, { digest }) => sum + (readers.get(digest)?.blob.sizeBytes ?? 0), 0),
      corrupt: read.flatMap(({ digest, corruptOn }) =>
        corruptOn.length > 0 ? { digest, nodes: corruptOn } : [],
      ),
    },
    apply(report) {
      const obstacles = (report.blobs ?? []).filter(({ isUnpacked }) => !isUnpacked).flatMap(obstacleOf)
      const obstacle = obstacles.find(({ outcome }) => outcome === 'fails') ?? obstacles[0]
      return obstacle === undefined ? report : { ...report, obstacle }
    },
  }
}
