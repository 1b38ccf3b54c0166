import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { KeptImage } from '../../../lib/base/core/kept-image.ts'
import { readKeptContent } from '../../../lib/images/keep/content.ts'
import { buildImage, buildIndex } from '../../support/oci-image.ts'

it('a copy has one platform of an index, and no manifest that the index does not list', async () => {
  const build = async (architecture: string) => {
    const platform = { os: 'linux', architecture }
    return {
      platform,
      image: await buildImage({ seed: architecture, layers: [{ sizeBytes: 10 }], platform }),
    }
  }
  const [amd, arm, other] = [await build('amd64'), await build('arm64'), await build('s390x')]
  const index = await buildIndex([amd, arm])
  const stored = new Map([...index.blobs, ...other.image.blobs])
  const read = async (digest: Digest) => {
    const blob = stored.get(digest)
    return blob && buffer(blob.bytes())
  }
  const digestsOf = async (digest: Digest, ...path: readonly Digest[]) =>
    (await readKeptContent({ digest, path } as KeptImage, read))?.blobs.map((blob) => blob.digest).sort()
  const root = index.root.digest
  assert.deepEqual(await digestsOf(root, arm.image.root.digest), [root, ...arm.image.blobs.keys()].sort())
  assert.equal(await digestsOf(root), undefined)
  assert.equal(await digestsOf(root, other.image.root.digest), undefined)
  assert.equal(await digestsOf(arm.image.root.digest, arm.image.config.digest), undefined)
})
