import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import { createKeptImages, type KeptImagesOptions } from '../../../lib/images/keep/keep.ts'
import { buildMark, reportingMark } from '../../../lib/images/keep/plan/cluster.ts'
import { restartMs } from '../../../lib/images/keep/plan/memory.ts'
import { keepProblems } from '../../../lib/images/keep/status.ts'
import {
  fakeCatalog,
  fakeMember,
  fakeMembership,
  recordingLog,
  recordingMetrics,
} from '../../support/fake-cluster.ts'
import { configWith, keptCopy, layoutConfig } from '../../support/fixtures.ts'

const image = { ...keptCopy(), tag: '1' }

it('a node reports LAST_COPY_LOST after the keepers of an image have vanished', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const { dataDir, store } = await layoutConfig(t, [])
  const settings = { config: { ...configWith({ dataDir, keepUsed: { enabled: true } }), store } }
  const [self, peer] = [fakeMember('self', { self: true }), fakeMember('keeper')]
  const members = [self, peer]
  const marks: (readonly [CatalogMark, typeof self])[] = [[reportingMark(image.registry), self]]
  const [onChanged, onChange] = [t.mock.fn(), t.mock.fn()]
  const network = {
    hasInventory: () => true,
    tags: { followUses() {} },
    imageAccess: {},
    store: { status: () => ({ state: 'connected' }) },
    membership: { ...fakeMembership(members), onChange },
    catalog: {
      ...fakeCatalog({ registries: [image.registry] }),
      onChanged,
      findNames: () => [image],
      markValues: () => (text: string) =>
        marks.flatMap(([mark, { record }]) =>
          mark.text === text ? { peerId: record.peerId, value: 1 } : [],
        ),
    },
  }
  let nowMs = 0
  const imports = [] as const
  const kept = createKeptImages({
    settings: { current: () => settings },
    network: () => network,
    imports: () => imports,
    uses: { subscribe: () => ({ listIn() {}, close() {} }) },
    prefetch: { diskForCopies: async () => undefined },
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
    log: recordingLog(),
    metrics: recordingMetrics(),
  } as unknown as KeptImagesOptions)
  kept.observer.connected({ rpc: { handle() {} } } as never)
  await kept.start()
  await using _running = { [Symbol.asyncDispose]: () => kept.stop() }

  const repositories = new Set([image.repository, buildMark(image).repository])
  const catalogChanged = () => onChanged.mock.calls[0]?.arguments[0](image.registry, repositories)

  async function problemsLater(): Promise<string[]> {
    for (const endMs = nowMs + 2 * restartMs; nowMs < endMs; nowMs += 1000) {
      t.mock.timers.tick(1000)
      await setImmediate()
    }
    return keepProblems(kept.state()).map(({ code }) => code)
  }

  assert.deepEqual(await problemsLater(), [])
  marks.push([buildMark(image), peer])
  catalogChanged()
  assert.deepEqual(await problemsLater(), [])
  marks.pop()
  catalogChanged()
  members.pop()
  onChange.mock.calls[0]?.arguments[0]()
  assert.deepEqual(await problemsLater(), ['LAST_COPY_LOST'])
})
