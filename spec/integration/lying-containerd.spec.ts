import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import type { PeerView, StatusView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import {
  discardDownload,
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  wrongBlobs,
} from './containerd-lab.ts'
import { flipBit, makeLiar, readOnce } from './lying/tamper.ts'

const layerSizeBytes = 24 * 2 ** 20

describe('containerd pulls when the only holder of a layer has corrupt data', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab()
  })
  after(() => lab?.[Symbol.asyncDispose]())

  interface Given {
    readonly name: string
    readonly image: PlatformImage
    readonly layer: { readonly digest: Digest; readonly size: number }
    /** The layer's file in the holder's content store. */
    readonly file: string
  }

  /** Creates an image that only the first node and upstream have. */
  async function give(seed: string): Promise<Given> {
    const image = await buildImage({ seed, layers: [{ sizeBytes: layerSizeBytes }] })
    const layer = image.layers[0] as Given['layer']
    const name = `${registry}/team/${seed}:1`
    const { containerd } = lab.node(0)
    await lab.push(`team/${seed}:1`, image)
    await lab.fetch(0, name)
    for (const { starling: viewer } of lab.nodes) await waitHolders(viewer, layer.digest, ['node-1'])
    lab.upstream.forget()
    return {
      name,
      image,
      layer,
      file: join(containerd.contentPath, 'blobs', 'sha256', digestHex(layer.digest)),
    }
  }

  const bytesFromUpstream = ({ digest }: Given['layer']): number =>
    lab.upstream
      .requests()
      .filter(({ path }) => path.includes(digest))
      .reduce((sum, { bytes }) => sum + bytes, 0)

  const quarantinedBy = async ({ starling }: LabNode): Promise<string[]> =>
    (await starling.ops<PeerView[]>('peers'))
      .filter(({ quarantine }) => quarantine !== undefined)
      .map(({ name }) => name)

  it('after a bit flip on disk, the pull succeeds with the remaining bytes from upstream', async () => {
    const { name, image, layer, file } = await give('flipped')
    const at = 17_000_000
    await readOnce(lab.node(0).starling, `/v2/team/flipped/blobs/${layer.digest}?ns=${registry}`)
    await flipBit(file, at)
    await lab.fetch(1, name)
    assert.deepEqual(await wrongBlobs(lab.node(1).containerd, image), [])
    const rest = bytesFromUpstream(layer)
    assert.ok(rest >= layer.size - at && rest < layer.size, `${rest} bytes came from upstream`)
    const status = await lab.node(0).starling.ops<StatusView>('status')
    assert.ok(hasProblem(status, 'BLOB_CORRUPT', layer.digest))
    assert.deepEqual(await quarantinedBy(lab.node(1)), [])
  })

  it('after undetected corruption, the pull fails, the holder is quarantined, and the retry succeeds upstream', async () => {
    const { name, image, layer, file } = await give('lie')
    await makeLiar(lab.node(0).starling, layer.digest, file, 9_000_000)
    await assert.rejects(lab.fetch(2, name))
    const found = async () => (await quarantinedBy(lab.node(2))).includes('node-1')
    await eventually(found, { what: 'the holder is quarantined' })
    await discardDownload(lab.node(2).containerd, layer.digest)
    lab.upstream.forget()
    await lab.fetch(2, name)
    assert.deepEqual(await wrongBlobs(lab.node(2).containerd, image), [])
    assert.equal(bytesFromUpstream(layer), layer.size)
  })
})
