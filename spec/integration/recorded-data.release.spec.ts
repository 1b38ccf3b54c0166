import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import {
  type RecordedCluster,
  recordedCluster,
  restoreNode,
  skipRecordedImages,
} from '../support/recorded-nodes.ts'
import { type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { pull } from './import-lab.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 250 }

const restore = ({ starling, containerd }: LabNode, { nodes: [recorded] }: RecordedCluster) =>
  restoreNode(recorded ?? assert.fail(), { dataDir: join(starling.dir, 'data'), socket: containerd.socket })

describe('a node that starts on the data of an earlier release', {
  skip: skipLab || skipRecordedImages,
}, () => {
  it('serves the last build of a tag of 0.8.0 in an outage', async () => {
    await using lab = await startLab({ nodes: 2, started: 0, cri: true })
    // The node has pulled this build, then another one, and then this one again.
    const last = await buildImage({ seed: 'first', layers: [{ sizeBytes: 500 }] })
    await restore(lab.node(0), recordedCluster('578d074b', 'tag-notes'))
    for (const node of lab.nodes) {
      await lab.answerWith(node, 503)
      await node.starling.start()
    }
    assert.equal(
      await eventually(() => pull(lab.node(1), `${registry}/open/app:1`), waiting),
      last.config.digest,
    )
  })

  it("ends a pin of 24 hours on the tag's own record when it expires, and keeps the image", async () => {
    await using lab = await startLab({ nodes: 2, started: 0, cri: true })
    for (const [index, hours] of [1, 25].entries()) {
      await restore(lab.node(index), recordedCluster('1abc33a', 'timed-pins', hours * 3_600_000))
      await lab.node(index).starling.start()
    }
    async function pinsOn({ containerd }: LabNode): Promise<string> {
      using cri = openCri(containerd.socket)
      return (await cri.images()).map(({ repoTags, pinned }) => `${repoTags} ${pinned}`).join()
    }
    const name = `${registry}/open/pinned:1`
    await eventually(async () => (await pinsOn(lab.node(1))) === `${name} false`, waiting)
    assert.equal(await pinsOn(lab.node(0)), `${name} true`)
  })
})
