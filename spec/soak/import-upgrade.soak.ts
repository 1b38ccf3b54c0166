import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { skipLab } from '../integration/containerd-lab.ts'
import { listImports, name, nameOf, pull, startImportLab } from '../integration/import-lab.ts'
import { eventually } from '../support/eventually.ts'
import { runOrFail } from '../support/processes.ts'
import { releasedBin, releasedSource, skipWithoutReleased } from '../support/released.ts'
import { starlingBin } from '../support/starling-program.ts'

const release060 = 'ad914ed2'
const waiting = { timeoutMs: 60_000, intervalMs: 500 }

it('an import of version 0.6.0 outlasts a rolling upgrade, and can then be replaced', {
  skip: skipLab || skipWithoutReleased(release060),
}, async () => {
  await using undo = new AsyncDisposableStack()
  const bin = await releasedBin(release060)
  const { lab, kubectl, archive, succeed, pinnedOn, setRunning } = await startImportLab(undo, { bin })
  const plugin = join(undo.use(await releasedSource(release060)).path, 'bin', 'kubectl-starling')
  const { file, image } = await archive('old')
  await runOrFail(plugin, ['import', file], { env: kubectl.env, timeoutMs: 120_000 })
  const nodes = await pinnedOn(image)
  for (const node of lab.nodes) {
    await setRunning(node, false)
    node.starling.bin = starlingBin
    await setRunning(node, true)
    await eventually(async () => String((await listImports(node))[0]?.nodes) === String(nodes), waiting)
  }
  for (const node of lab.nodes) assert.equal(await pull(node), image.config.digest)
  await succeed('import', '--repair', name, '--node', nodes[0] ?? '', '--copies=all')
  const next = await archive('new')
  await succeed('import', next.file)
  assert.deepEqual(await pinnedOn(next.image), lab.nodes.map(nameOf))
  await eventually(async () => (await pinnedOn(image)).length === 0, waiting)
})
