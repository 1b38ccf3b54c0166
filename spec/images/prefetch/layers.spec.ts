import assert from 'node:assert/strict'
import { it } from 'node:test'
import { unpackObstacle } from '../../../lib/adapters/stores/containerd/snapshots.ts'
import { chainedLayers } from '../../../lib/images/prefetch/plan/layers.ts'
import { fc } from '../../support/fast-check.ts'
import { buildDigest } from './planned-node.ts'

const platform = { os: 'linux', architecture: 'amd64', variant: undefined }
const [a, b, c] = [buildDigest('a'), buildDigest('b'), buildDigest('c')]
const layer = {
  mediaType: 'application/vnd.oci.image.layer.v1.tar+gzip',
  digest: buildDigest('blob'),
  size: 1,
}
const json = (value: unknown) => Buffer.from(JSON.stringify(value) ?? '')
const chainOf = (layers: unknown, diffIds: unknown, more = {}) =>
  chainedLayers(
    json({ layers }),
    json({ ...platform, rootfs: { type: 'layers', diff_ids: diffIds }, ...more }),
    platform,
  )

it('chains the diff IDs, and ignores a chain ID in the annotations', () => {
  const annotated = { ...layer, annotations: { 'containerd.io/snapshot.ref': c } }
  const ab = buildDigest(`${a} ${b}`)
  assert.deepEqual(
    chainOf([annotated, layer, layer], [a, b, c])?.map(({ parentId, chainId }) => [parentId, chainId]),
    [
      [undefined, a],
      [a, ab],
      [ab, buildDigest(`${ab} ${c}`)],
    ],
  )
})

it('accepts only plain layers with one valid diff ID each, for this platform', () => {
  assert.deepEqual(
    [
      chainOf([layer], [a, b]),
      chainOf([layer], ['../x']),
      chainOf([{ ...layer, mediaType: `${layer.mediaType}+encrypted` }], [a]),
      chainOf([{ ...layer, mediaType: 'application/vnd.docker.image.rootfs.foreign.diff.tar.gzip' }], [a]),
      chainOf([layer], [a], { architecture: 'arm64' }),
      chainOf(Array(129).fill(layer), Array(129).fill(a)),
    ],
    Array(6).fill(undefined),
  )
})

it('never throws for arbitrary documents', async () => {
  const values = (valid: unknown) =>
    fc.oneof(fc.jsonValue(), fc.array(fc.oneof(fc.jsonValue(), fc.constant(valid)), { maxLength: 2 }))
  await fc.assert(fc.property(values(layer), values(a), (layers, diffIds) => void chainOf(layers, diffIds)))
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => chainedLayers(json(value), json(value), platform) === undefined),
  )
})

it('unpacks only with tested snapshotters, and a containerd that syncs and leases its snapshots', () => {
  const versions = ['v1.7.17', '1.7.24~ds1', 'v2.0.0', 'v2.1.5-k3s1', 'v1.7.16', '1.6.39', 'unknown']
  assert.deepEqual(
    versions.filter((version) => !unpackObstacle(version, 'overlayfs')),
    versions.slice(0, 4),
  )
  const snapshotters = ['overlayfs', 'native', 'stargz', 'erofs', 'btrfs', '']
  assert.deepEqual(
    snapshotters.filter((name) => !unpackObstacle('v2.1.0', name)),
    ['overlayfs', 'native'],
  )
})
