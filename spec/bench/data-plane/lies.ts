import type { Digest } from '../../../lib/base/core/digest.ts'
import type { PeerView } from '../../../lib/base/core/ops-view.ts'
import { makeLiar, mapOnce, mendLiar } from '../../integration/lying/tamper.ts'
import { blobFile } from '../../integration/transfer/shared-blob.ts'
import { builtBin } from '../../support/built.ts'
import { putImage } from '../../support/cluster/put-image.ts'
import { waitHolders } from '../../support/cluster/views.ts'
import { createCluster, unchecked } from '../../support/cluster.ts'
import { buildArtifact } from '../../support/oci-image.ts'
import type { Table } from '../benchmark.ts'
import { median, round } from '../support/statistics.ts'

const sizeBytes = 2 ** 26
/** The offset of the corrupt byte, inside a piece near the middle of the blob. */
const lieAt = 2 ** 25 + 12_345
/** Not every pull requests the corrupt piece from the faulty holder. */
const maxPulls = 20

/** Measures the delay when one of four holders serves a corrupt byte with a matching chunk map. */
export async function lies(log: (line: string) => void, rounds: number): Promise<Table> {
  await using cluster = await createCluster({ settings: unchecked, nodes: 5, bin: await builtBin() })
  const holders = cluster.nodes.slice(0, 4)
  const requester = cluster.node(4)
  const image = await buildArtifact({ seed: 'lies', sizes: [sizeBytes] })
  const digest = [...image.blobs.values()].find(({ descriptor }) => descriptor.size === sizeBytes)?.descriptor
    .digest as Digest
  const path = `/v2/team/lies/blobs/${digest}?ns=registry.test`
  for (const node of holders) await putImage(node, 'registry.test/team/lies:1', image)
  await waitHolders([requester], digest, holders, 30_000)
  for (const node of holders) await mapOnce(node, path)

  const pull = async (): Promise<number> => {
    const fetched = await requester.fetch(path)
    if (fetched.digest !== digest)
      throw new Error(`corrupt or truncated data: digest mismatch after ${fetched.bytes} bytes`)
    return fetched.durationMs / 1000
  }
  const isFound = async () =>
    (await requester.ops<PeerView[]>('peers')).some(({ quarantine }) => quarantine !== undefined)

  for (let turn = 0; turn < 3; turn++) await pull()
  const honest: number[] = []
  const lied: number[] = []
  for (let turn = 0; turn < rounds; turn++) {
    honest.push(await pull())
    const liar = holders[turn % holders.length] ?? requester
    const file = blobFile(liar, digest)
    const restarted = async (change: () => Promise<void>) => {
      // A running node caches its chunk map.
      await liar.stop()
      await change()
      await liar.start()
      // A node rechecks a blob 30 s after finding it corrupt.
      await waitHolders([requester], digest, holders, 60_000)
    }
    await restarted(() => makeLiar(liar, digest, file, lieAt))
    const pulls: number[] = []
    while (!(await isFound()) && pulls.length < maxPulls) pulls.push(await pull())
    const found = await isFound()
    if (found) lied.push(Math.max(...pulls))
    await restarted(() => mendLiar(liar, digest, file, lieAt))
    if (found) await requester.cli('peers', 'release', liar.name)
    for (let again = 0; again < 2; again++) await pull()
    log(
      `lies, round ${turn + 1} of ${rounds}: ${pulls.length} pulls, ${found ? 'detected' : 'corrupt piece never requested'}`,
    )
  }
  if (lied.length === 0) throw new Error('the corrupt piece was never requested from a faulty holder')
  const base = median(honest)
  return {
    part: 'lies',
    columns: ['four holders, 64 MiB', 'seconds', 'added seconds', 'max added seconds'],
    rows: [
      ['no corruption', round(base), '-', '-'],
      [
        'one holder corrupts a middle piece',
        round(median(lied)),
        round(median(lied) - base),
        round(Math.max(...lied) - base),
      ],
    ],
    notes: [
      `Medians of the ${lied.length} of ${rounds} rounds in which the corrupt piece was requested. The faulty holder changes each round, and the slowest pull before its quarantine counts. Every pull returned correct data; no upstream is configured.`,
    ],
  }
}
