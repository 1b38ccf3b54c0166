import assert from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type LabNode, registry, skipLab } from './containerd-lab.ts'
import { type ImportLab, startImportLab } from './import-lab.ts'
import { collectImages, runBriefly, starlingOn, waiting, waitKept } from './keep-lab.ts'
import { pull, setPrivate } from './private-lab.ts'

describe('keeping on two nodes', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  let scene: ImportLab
  let user: LabNode
  let keeper: LabNode

  const statusOf = ({ starling }: LabNode) => starling.ops<StatusView>('status')
  const statuses = () => Promise.all([user, keeper].map(statusOf))
  const codes = async () =>
    (await statuses()).flatMap(({ problemDetails = [] }) => problemDetails.map(({ code }) => code))
  const lost = async () =>
    new Set((await statuses()).flatMap(({ keep }) => keep?.lost?.map(({ digest }) => digest) ?? []))

  async function use(seed: string) {
    const image = await buildImage({ seed, layers: [{ sizeBytes: 1_000_000, gzip: 'stored' }] })
    const repository = `${registry}/team/${seed}`
    await scene.lab.push(`team/${seed}:1`, image)
    await pull(user, `${repository}:1`, pullSecret)
    await runBriefly(user, `${repository}:1`)
    return { ...image, repository }
  }
  async function setBudget(budget: string): Promise<void> {
    const settings = { ...installedSettings, keepUsed: { enabled: true, budget } }
    for (const { starling } of [user, keeper]) await setPrivate(starling, installedSettings.private, settings)
  }

  before(async () => {
    scene = await startImportLab(undo, { nodes: 2, smallNodes: [0, 1], smallMib: 200 })
    user = scene.lab.node(0)
    keeper = scene.lab.node(1)
    await setBudget('20MiB')
  })
  after(() => undo.disposeAsync())

  it("downloads a copy before containerd's TLS files exist", async () => {
    const { starling } = keeper
    await starling.stop()
    const text = await readFile(starling.configFile, 'utf8')
    // Only files in the data directory get copies, and those cannot be written below a file.
    const trustDir = join(parse(text).dataDir, 'own-trust')
    await cp(starling.trustDir, trustDir, { recursive: true })
    const config = parse(text.replaceAll(starling.trustDir, trustDir))
    const certsDir = join(starling.configFile, 'certs.d')
    await writeFile(starling.configFile, stringify({ ...config, certsDir, manageHosts: true }))
    starling.launch()
    await scene.lab.cluster.waitWhole()
    const image = await use('early')
    await waitKept(user.starling, image, 2)
    await starling.stop()
    await writeFile(starling.configFile, text)
    await starling.start()
    await scene.succeed('remove', `${image.repository}:1`, '--yes')
  })

  it('reports a lost copy until its image is removed, with the plugin or on a node', async () => {
    const [first, second] = [await use('first'), await use('second')]
    for (const image of [first, second]) await waitKept(user.starling, image, 2)
    await collectImages(user)
    {
      await using fillers = new AsyncDisposableStack()
      for (const node of [user, keeper]) fillers.use(await scene.fill(node, 0.93))
      await eventually(async () => (await lost()).size === 2, { ...waiting, what: 'both images are lost' })
    }
    const name = `${first.repository}@${first.root.digest}`
    await scene.succeed('remove', name, '--dry-run')
    assert.equal((await lost()).size, 2)
    await scene.succeed('remove', name)
    const reporter = (await statusOf(user)).keep?.lost?.length ? user : keeper
    await starlingOn(reporter, 'remove', `${second.repository}:1`, '--dry-run')
    assert.deepEqual(await lost(), new Set([second.root.digest]))
    await starlingOn(reporter, 'remove', `${second.repository}:1`)
    await eventually(async () => (await lost()).size === 0, { ...waiting, what: 'the warning has ended' })
    await reporter.starling.stop()
    await reporter.starling.start()
    assert.ok(!(await codes()).includes('LAST_COPY_LOST'))
  })

  it('counts an image that vanishes before its first copy', async () => {
    await setBudget('1KiB')
    await use('brief')
    await eventually(async () => (await statusOf(user)).keep?.waiting === 1, {
      ...waiting,
      what: 'the image waits',
    })
    await collectImages(user)
    await eventually(async () => (await codes()).includes('KEEPING_BEHIND'), {
      ...waiting,
      what: 'it is missed',
    })
    assert.equal(await user.starling.metric('starling_kept_missed_images_total'), 1)
  })
})
