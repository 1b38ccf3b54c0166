import { randomUUID } from 'node:crypto'
import { open, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Digest, digestHex, digestToBytes } from '../../../lib/base/core/digest.ts'
import { LocalMapBuilder } from '../../../lib/mirror/registry/integrity/local-map.ts'
import { MapFolder } from '../../../lib/mirror/registry/integrity/map-folder.ts'
import { mapsPathOf } from '../../../lib/mirror/registry/integrity/service.ts'
import { digestOf } from '../../mirror/registry/harness.ts'
import type { ClusterNode } from '../../support/cluster/node-process.ts'
import { runOrFail } from '../../support/processes.ts'

/** Flips one bit of a file without changing its timestamps, as a failing disk does. */
export async function flipBit(path: string, at: number): Promise<void> {
  const times = join(tmpdir(), `times-${randomUUID()}`)
  await runOrFail('touch', ['-r', path, times])
  const file = await open(path, 'r+')
  const byte = Buffer.alloc(1)
  await file.read(byte, 0, 1, at)
  byte[0] = (byte[0] ?? 0) ^ 1
  await file.write(byte, 0, 1, at)
  await file.close()
  await runOrFail('touch', ['-r', times, path])
  await rm(times)
}

/**
 * Corrupts one byte of the blob at `path` and writes a matching chunk map, so that the unmodified node serves it
 * without noticing.
 */
export async function makeLiar(node: ClusterNode, digest: Digest, path: string, at: number): Promise<void> {
  await flipBit(path, at)
  const bytes = await readFile(path)
  const { mtimeNs } = await stat(path, { bigint: true })
  const maker = new LocalMapBuilder(digestOf(bytes), String(mtimeNs))
  maker.update(bytes)
  const made = maker.finish()
  if (made?.map === undefined) throw new Error('no map could be made')
  const { prefixes } = made.map
  // A map whose last prefix differs from the digest would be rejected immediately.
  prefixes.set(digestToBytes(digest), prefixes.length - digestToBytes(digest).length)
  await new MapFolder(mapsPathOf(join(node.dir, 'data'))).save({
    ...made,
    digest,
    map: { ...made.map, digest },
  })
}

/** Undoes `makeLiar`. The node then recomputes its map. */
export async function mendLiar(node: ClusterNode, digest: Digest, path: string, at: number): Promise<void> {
  await flipBit(path, at)
  await rm(join(mapsPathOf(join(node.dir, 'data')), digestHex(digest)), { force: true })
}

/** Makes a node read a local blob once, so that it records the checksums. */
export async function readOnce(node: ClusterNode, path: string): Promise<void> {
  const { status, end } = await node.fetch(path)
  if (status !== 200 || end !== 'complete') throw new Error(`${node.name} answered ${status}, ${end}`)
}

/** Makes a node compute a blob's chunk map by requesting it as a peer would. */
export async function mapOnce(node: ClusterNode, path: string): Promise<void> {
  const { status } = await node.fetch(`${path}&chunk-map=1`, { headers: { 'starling-hop': '1' } })
  if (status !== 200) throw new Error(`${node.name} has no chunk map: ${status}`)
}
