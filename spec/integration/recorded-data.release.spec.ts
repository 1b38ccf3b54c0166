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
import { listImports, localId, nameOf, pull, startImportLab } from './import-lab.ts'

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

  it('keeps the imports of 0.6.0 pinned and public, and moves no tag back', async () => {
    await using undo = new AsyncDisposableStack()
    const { lab, pinnedOn, setRunning, succeed } = await startImportLab(undo, {
      started: 0,
      smallNodes: [],
    })
    const [app, web] = [`${registry}/team/app:1`, `${registry}/team/web:latest`]
    const imageOf = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: 500 }] })
    // The first two nodes have imported `old` and `superseded`, and then pulled `newer`.
    const [old, superseded, newer] = [
      await imageOf('old'),
      await imageOf('superseded'),
      await imageOf('newer'),
    ]
    for (const [index, recorded] of recordedCluster('ad914ed2', 'imports').nodes.entries()) {
      const { starling, containerd } = lab.node(index)
      await restoreNode(recorded, { dataDir: join(starling.dir, 'data'), socket: containerd.socket })
    }
    for (const node of lab.nodes) await setRunning(node, true)
    const [holders, other] = [lab.nodes.slice(0, 2), lab.node(2)]
    const names = [app, `${registry}/team/web@${superseded.root.digest}`]
    await eventually(async () => {
      const complete = (await listImports(other)).filter(({ state }) => state === 'complete')
      return (
        assert.deepEqual(
          complete.map(({ name }) => name),
          names,
        ) ?? true
      )
    }, waiting)
    for (const image of [old, superseded]) assert.deepEqual(await pinnedOn(image), holders.map(nameOf))
    for (const node of holders) assert.equal(await localId(node, web), newer.config.digest)
    await succeed('import', '--repair')
    assert.equal(await eventually(() => pull(other, app), waiting), old.config.digest)
    await succeed('remove', app, '--yes')
    assert.deepEqual(await pinnedOn(old), [])
  })
})
