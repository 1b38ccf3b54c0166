import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { it, type TestContext } from 'node:test'
import { importArchive } from '../../../../lib/base/archive/import-archive.ts'
import { hostPlatform } from '../../../../lib/base/system/host-platform.ts'
import { openWriter } from '../../../../lib/images/copies/writer.ts'
import { discardStaged, stagingPlan } from '../../../../lib/images/import/cluster/stage.ts'
import { stagedTag } from '../../../../lib/images/import/name-plan.ts'
import { finishImport } from '../../../../lib/tools/cli/plugin/steps/import-finish.ts'
import { layoutConfig } from '../../../support/fixtures.ts'
import { writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage } from '../../../support/oci-image.ts'

const name = 'r.test/app:1'
const image = await buildImage({ seed: 'staged', layers: [{ sizeBytes: 10 }] })
const dayMs = 86_400_000

/** A store with an ordinary tag, and the staged names of the runs `a` and `ab`. */
async function stageTwice(t: TestContext) {
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() })
  const layout = await layoutConfig(t, [{ name, image }])
  const config = { ...layout, registries: join(layout.dataDir, 'registries.yaml') }
  await writeFile(config.registries, 'mirrors: {r.test: {}}')
  const path = join(config.dataDir, 'app.tar')
  await writeOciArchive(path, [{ name, image }])
  const writer = await openWriter(config.store)
  t.after(() => writer.close())
  for (const id of ['a', 'ab'])
    await importArchive({
      path,
      writer,
      platform: 'all',
      hostPlatform: hostPlatform(),
      plan: stagingPlan(config, id, []),
    })
  const tags = async () => (await writer.images()).map((one) => one.name.split(/[:@]/)[1]).sort()
  return { config, writer, tags }
}

it("a run discards its own staged names, and not a concurrent run's", async (t) => {
  const { writer, tags } = await stageTwice(t)
  await discardStaged(writer, 'a')
  assert.deepEqual(await tags(), ['1', stagedTag(name, 'ab')])
})

it("a killed run's staged names expire after a day", async (t) => {
  const { writer, tags } = await stageTwice(t)
  t.mock.timers.tick(dayMs - 1)
  await discardStaged(writer, 'later')
  assert.equal((await tags()).length, 3)
  t.mock.timers.tick(2)
  await discardStaged(writer, 'later')
  assert.deepEqual(await tags(), ['1'])
})

it('a name stays if it has expired but is not staged, or if its expiry is unknown', async (t) => {
  const { writer, tags } = await stageTwice(t)
  const relabelled = (await writer.images()).map((one) => ({
    ...one,
    labels: one.name === name ? { 'containerd.io/gc.expire': new Date(0).toISOString() } : {},
  }))
  await discardStaged({ ...writer, images: async () => relabelled }, 'later')
  assert.equal((await tags()).length, 3)
})

for (const pinned of [[], ['peer']])
  it(`the last step ${pinned.length > 0 ? 'discards' : 'keeps'} the staged names if ${pinned.length} nodes have a copy`, async (t) => {
    const { config, tags } = await stageTwice(t)
    const build = {
      name,
      digest: image.root.digest,
      revision: 1,
      platforms: [],
      sizeBytes: 10,
      copies: 'all',
      maxDiskPercent: 80,
    }
    const socket = join(config.dataDir, 'ops.sock')
    await using node = createServer((_, response) =>
      response.end(JSON.stringify([{ build, pinned, isPending: false, outdatedMs: -1 }])),
    )
    await once(node.listen(socket), 'listening')
    await finishImport(
      { id: 'a', placed: [{ build, nodes: ['peer'] }], missed: ['peer'] },
      {
        config: { ...config, ops: { ...config.ops, socket } },
        stdin: Readable.from([]),
        note() {},
        progress() {},
      },
    )
    assert.equal((await tags()).includes(stagedTag(name, 'a')), pinned.length === 0)
  })
