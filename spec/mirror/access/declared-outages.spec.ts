import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import {
  DeclaredOutages,
  declarationsFile,
  maxDeclaredMs,
} from '../../../lib/mirror/access/declared-outages.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const [registry, hourMs] = ['r.test', 3_600_000]

function createCluster(t: TestContext) {
  const marks = new Map<string, readonly CatalogMark[]>()
  const dirs = new Map<string, string>()
  const state = { wallMs: 1.8e12, isEnabled: true }

  async function start(name: string, skewMs = 0) {
    if (!dirs.has(name)) {
      const temp = await tempFolder('declared')
      t.after(() => temp[Symbol.asyncDispose]())
      dirs.set(name, temp.path)
    }
    const node = new DeclaredOutages({
      catalog: {
        registries: () => [registry, 'other.test'],
        setMarks: (own) => void marks.set(name, own),
        markValues: (asked) => () =>
          [...marks].flatMap(([peerId, all]) =>
            all.flatMap((mark) =>
              mark.registry === asked ? { peerId: peerId as PeerId, value: mark.value ?? 0 } : [],
            ),
          ),
      },
      isEnabled: () => state.isEnabled,
      file: declarationsFile(dirs.get(name) ?? '', recordingLog()),
      clock: { wallMs: () => state.wallMs + skewMs, monotonicMs: () => 0 },
    })
    await node.start()
    const leave = () => node.stop().then(() => marks.delete(name))
    return Object.assign(node, { leave })
  }
  return { state, start, marks }
}

it('applies to one registry on every node, for its duration', async (t) => {
  const { state, start, marks } = createCluster(t)
  const [first, second] = [await start('first'), await start('second')]
  await first.declare(registry, hourMs)
  assert.deepEqual(second.list(), [{ registry, until: new Date(state.wallMs + hourMs).toISOString() }])
  assert.deepEqual(
    second.problems().map(({ code }) => code),
    ['OUTAGE_DECLARED'],
  )
  state.wallMs += hourMs
  assert.equal(second.has(registry), false)
  state.wallMs += maxDeclaredMs
  first.repeat()
  assert.deepEqual([...marks.values()].flat(), [])
  await Promise.all([first.leave(), second.leave()])
})

it('outlasts its node, and a restart of all nodes', async (t) => {
  const { start } = createCluster(t)
  const first = await start('first')
  await first.declare(registry, hourMs)
  const second = await start('second')
  await Promise.all([first.leave(), second.leave()])
  const restarted = await start('second')
  assert.ok(restarted.has(registry))
  await restarted.leave()
})

it('stays ended when a node returns that missed the end, even if the clock of the ending node is behind', async (t) => {
  const { start } = createCluster(t)
  const [first, behind] = [await start('first'), await start('behind', -60_000)]
  await first.declare(registry, maxDeclaredMs)
  behind.repeat()
  await first.leave()
  await behind.declare(registry, 0)
  const returned = await start('first')
  assert.deepEqual([returned.has(registry), behind.has(registry)], [false, false])
  await Promise.all([returned.leave(), behind.leave()])
})

it('stays ended after a reload has briefly turned declarations off', async (t) => {
  const { state, start } = createCluster(t)
  const [ending, other] = [await start('ending'), await start('other')]
  await ending.declare(registry, hourMs)
  other.repeat()
  await ending.declare(registry, 0)
  state.isEnabled = false
  ending.repeat()
  state.isEnabled = true
  assert.deepEqual([ending.has(registry), other.has(registry)], [false, false])
  await Promise.all([ending.leave(), other.leave()])
})

it('does not count from a node whose clock is far ahead, or without the setting', async (t) => {
  const { state, start } = createCluster(t)
  const [ahead, other] = [await start('ahead', hourMs), await start('other')]
  await ahead.declare(registry, hourMs)
  assert.equal(other.has(registry), false)
  state.isEnabled = false
  assert.equal(ahead.has(registry), false)
  await Promise.all([ahead.leave(), other.leave()])
})
