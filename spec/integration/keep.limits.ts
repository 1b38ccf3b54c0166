import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { restartMs } from '../../lib/images/keep/plan/memory.ts'
import { measure } from '../support/limits.ts'
import { buildImage } from '../support/oci-image.ts'
import { registry, skipLab } from './containerd-lab.ts'
import { collectImages, keptObjects, runBriefly, startKeepLab, waitKept } from './keep-lab.ts'
import { pull } from './private-lab.ts'

it('a restart within 30 s copies no kept image, and a lost copy is replaced within a minute', {
  skip: skipLab,
}, async (test) => {
  await using undo = new AsyncDisposableStack()
  const lab = await startKeepLab(undo)
  const [first, name] = [lab.node(0), `${registry}/app:1`]
  const image = await buildImage({ seed: 'kept', layers: [{ sizeBytes: 100e6 }] })
  async function timed<T>(what: string, work: () => Promise<T>): Promise<T> {
    const startedMs = performance.now()
    const result = await work()
    const seconds = (performance.now() - startedMs) / 1000
    test.diagnostic(`${what}: ${seconds.toFixed(1)}`)
    measure(what, seconds, { atMost: 60 })
    return result
  }
  await lab.push('app:1', image)
  await pull(first, name)
  await runBriefly(first, name)
  const keepers = await timed('second copy of 100 MB (s)', () => waitKept(first.starling, image, 2))
  const spare = lab.nodes.find(({ starling }) => !keepers.includes(starling.name)) ?? assert.fail()
  await collectImages(first)

  await first.starling.stop()
  await delay(25_000)
  await first.starling.start()
  await delay(restartMs + 10_000)
  assert.deepEqual(await keptObjects(spare), [])

  await first.starling.kill()
  await timed('replacement of a lost copy (s)', async () => {
    for (const copies of [1, 2]) await waitKept(spare.starling, image, copies)
  })
})
