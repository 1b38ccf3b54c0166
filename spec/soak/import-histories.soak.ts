import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { runHistory } from '../images/import/histories/run-history.ts'
import { type LabNode, registry, skipLab } from '../integration/containerd-lab.ts'
import { localId, pull, startImportLab } from '../integration/import-lab.ts'
import { seededRng, simulationSeed } from '../sim/random.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import type { PlatformImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'

const first = simulationSeed(1)
const names = ['1', 'latest'].map((tag) => `${registry}/team/app:${tag}`)
/** Covers the release of surplus copies, and the longest retry. */
const settling = { timeoutMs: 360_000, intervalMs: 1000 }

it('500 simulated histories keep every import', async (test) => {
  for (let seed = first; seed < first + 500; seed++) await test.test(`seed ${seed}`, () => runHistory(seed))
})

for (const seed of [first, first + 1, first + 2])
  it(`a history with containerd keeps every import, with seed ${seed}`, { skip: skipLab }, async (test) => {
    await using undo = new AsyncDisposableStack()
    const { lab, fill, kubectl, archive, pinnedOn, setRunning, wipe } = await startImportLab(undo)
    const rng = seededRng(seed)
    const pick = <T>(items: readonly T[]) => items[Math.floor(rng.next() * items.length)] as T
    const expected = new Map<string, PlatformImage>()
    const runnable = new Map(lab.nodes.map((node) => [node, new Set<string>()]))
    await using fillers = new AsyncDisposableStack()
    const isSpare = (node: LabNode) => lab.nodes.some((other) => other !== node && other.starling.running)
    const imagesOn = async ({ containerd }: LabNode) => {
      using cri = openCri(containerd.socket)
      return await cri.images()
    }
    const events = {
      async import(_: LabNode, name: string) {
        const { file, image } = await archive(`build ${rng.next()}`, name)
        const { stdout, stderr } = await kubectl.plugin('import', file)
        if (stdout.includes(image.root.digest)) expected.set(name, image)
        else assert.match(stderr, /disk/)
      },
      async remove(_: LabNode, name: string) {
        await kubectl.plugin('remove', name, '--yes')
        expected.delete(name)
        for (const had of runnable.values()) had.delete(name)
      },
      // A pull fails while the holders are down.
      pull: (node: LabNode, name: string) => pull(node, name).catch(() => {}),
      stop: (node: LabNode) => isSpare(node) && setRunning(node, false),
      start: (node: LabNode) => setRunning(node, true),
      async wipe(node: LabNode) {
        await wipe(node)
        runnable.get(node)?.clear()
        await setRunning(node, true)
      },
      async collect(node: LabNode) {
        using cri = openCri(node.containerd.socket)
        for (const { id, pinned } of await cri.images()) if (!pinned) await cri.removeImage(id)
        runnable.get(node)?.clear()
      },
      fill: async () => fillers.use(await fill(lab.node(2), 0.8)),
    }
    const kinds = [...Object.keys(events), 'import', 'import', 'pull', 'start'] as (keyof typeof events)[]
    for (let step = 0; step < 20; step++) {
      const [kind, node, name] = [pick(kinds), pick(lab.nodes), pick(names)]
      test.diagnostic(`${kind} ${node.starling.name} ${name}`)
      await events[kind](node, name)
      for (const [{ containerd, starling }, had] of runnable) {
        const stored = (await containerd.ctr('images', 'ls', '-q')).split('\n')
        for (const one of expected.keys())
          if (stored.includes(one)) had.add(one)
          else assert.ok(!had.has(one), `${starling.name} lost ${one}`)
      }
    }
    await fillers.disposeAsync()
    for (const node of lab.nodes) await setRunning(node, true)
    for (const name of names) {
      const image = expected.get(name)
      const id = image?.config.digest
      const stored = (await Promise.all(lab.nodes.map(imagesOn))).flat()
      const survivor = stored.some((one) => one.id === id) ? image : undefined
      test.diagnostic(`${name} is ${survivor ? 'available' : image ? 'lost' : 'removed'}`)
      const isSettled = async (node: LabNode) =>
        image === survivor
          ? ((await localId(node, name)) ?? id) === id
          : hasProblem(await node.starling.ops<StatusView>('status'), 'IMPORT_UNAVAILABLE', name)
      for (const node of lab.nodes) await eventually(() => isSettled(node), settling)
      if (survivor === undefined) continue
      await eventually(async () => (await pinnedOn(survivor)).length === 2, settling)
      for (const node of lab.nodes) assert.equal(await eventually(() => pull(node, name)), id)
    }
  })
