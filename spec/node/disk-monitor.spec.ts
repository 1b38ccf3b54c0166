import assert from 'node:assert/strict'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { it, type TestContext } from 'node:test'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { PodFacts } from '../../lib/base/core/pods.ts'
import { retryTimings } from '../../lib/base/core/retry-timings.ts'
import type { DiskSpace } from '../../lib/images/copies/disk-watch.ts'
import type { PullRecord } from '../../lib/mirror/activity/pull-record.ts'
import { createDiskMonitor } from '../../lib/node/disk-monitor.ts'
import { withDisk } from '../../lib/node/status/explain-disk.ts'

const image = 'registry.test/app:1'
const noSpace = (name = image) =>
  `failed to pull and unpack image "${name}": write /data: no space left on device`
const podWith = (name: string, error?: string, written = image): PodFacts => ({
  namespace: 'shop',
  name,
  uid: name,
  pullSecrets: [],
  isFinished: false,
  images: [{ name: written, isAwaited: name !== 'running', hasFailed: error !== undefined }],
  pullErrors: error === undefined ? [] : [error],
})

function start(t: TestContext) {
  const node = {
    freePercent: 50,
    pods: [] as PodFacts[] | undefined,
    pulls: [] as PullRecord[],
    listings: 0,
    snapshots: undefined as DiskSpace | undefined,
  }
  const { mock } = t.mock.method(fs, 'statfs', async () => ({
    frsize: 1e9,
    blocks: 100,
    bavail: node.freePercent,
    files: 0,
  }))
  syncBuiltinESMExports()
  t.after(() => {
    mock.restore()
    syncBuiltinESMExports()
  })
  const monitor = createDiskMonitor({
    disks: () => [{ disk: 'content', path: import.meta.dirname }],
    snapshotSpace: async () => node.snapshots,
    deletesCopies: () => node.freePercent <= 10,
    pulls: () => node.pulls,
    async listPods() {
      node.listings++
      return node.pods ?? assert.fail()
    },
    config: () => parseConfig('excludeReferences: [":secret$"]', '/config.yaml', { hostname: 'a' }),
    clock: { monotonicMs: () => retryTimings.forgetMs, wallMs: () => 0 },
  })
  async function problems() {
    await monitor.refresh()
    return monitor.problems().map(({ code, pods = [] }) => [code, ...pods.map(({ name }) => name)].join(' '))
  }
  return { node, monitor, problems }
}

const pullAt = (lastMs: number, isStored: boolean) =>
  ({ lastMs, parts: new Map([['layer', { kind: 'blobs', isStored }]]) }) as unknown as PullRecord

it('a full disk names its waiting pods, and those whose pull has run out of space', async (t) => {
  const { node, monitor, problems } = start(t)
  const hidden = 'registry.test/app:secret'
  node.freePercent = 0
  node.pods = [
    podWith('running'),
    podWith('creating'),
    podWith('typo', `${image}: not found`),
    { ...podWith('finished'), isFinished: true },
    podWith('invalid', noSpace(), 'no name'),
    podWith('sibling', noSpace('registry.test/other:1')),
    podWith('full', noSpace()),
    podWith('hidden', noSpace(hidden), hidden),
  ]
  assert.deepEqual(await problems(), [
    'DISK_FULL creating typo invalid sibling full hidden',
    'PULL_FAILING full hidden',
  ])
  const { images, cause = '' } = monitor.problems()[1] ?? {}
  assert.deepEqual([images, cause.includes(import.meta.dirname)], [['an excluded image', image], true])
  node.pods = undefined
  assert.deepEqual(await problems(), ['DISK_FULL'])
})

it('a disk on which the node deletes copies is low, and blames no pod that merely waits', async (t) => {
  const { node, problems } = start(t)
  Object.assign(node, { freePercent: 10, pods: [podWith('creating')] })
  assert.deepEqual(await problems(), ['DISK_LOW'])
})

it('on a healthy disk, pods are listed only after an unfinished pull, and for as long as it fails', async (t) => {
  const { node, problems } = start(t)
  Object.assign(node, { pods: [podWith('large', noSpace())], pulls: [pullAt(0, false), pullAt(1, true)] })
  assert.deepEqual([await problems(), node.listings], [[], 0])
  node.pulls = [pullAt(1, false)]
  assert.deepEqual(await problems(), ['PULL_FAILING large'])
  const backOff = `Back-off pulling image "${image}"`
  Object.assign(node, { pods: [podWith('large', backOff), podWith('other', backOff)], pulls: [] })
  assert.deepEqual(await problems(), ['PULL_FAILING large'])
  node.pods = [podWith('large', `${image}: not found`)]
  assert.deepEqual([await problems(), await problems(), node.listings], [[], [], 3])
})

for (const [title, freePercent, failing, here, expected] of [
  ['omits a healthy disk', 50, [], false, 'cluster'],
  ['warns of a low disk', 10, [], false, 'cluster disk-low'],
  ["ignores another image's failure", 10, ['registry.test/other:1'], false, 'cluster disk-low'],
  ['fails after a pod has run out of space', 10, [image], true, 'fails disk-full'],
  ['fails on a full disk', 0, [], false, 'fails disk-full'],
  ['only names a full disk that has the image', 0, [], true, 'cluster disk-full'],
] as const)
  it(`explain ${title}`, async (t) => {
    const { node, monitor } = start(t)
    Object.assign(node, { freePercent, pods: failing.map((name) => podWith('pod', noSpace(name), name)) })
    await monitor.refresh()
    const view = {
      query: image,
      outcome: 'cluster',
      steps: [],
      content: [{ here }],
    } as unknown as ExplainView
    const { outcome, steps } = withDisk(view, monitor)
    assert.equal([outcome, ...steps.map(({ code }) => code)].join(' '), expected)
  })

it('a full disk of the snapshots names its waiting pods, although the blobs have space', async (t) => {
  const { node, monitor, problems } = start(t)
  node.snapshots = { disk: 'snapshots', path: '/', freeBytes: 0, sizeBytes: 1e9, freeFiles: 100, device: -1 }
  node.pods = [podWith('creating')]
  assert.deepEqual(await problems(), ['DISK_FULL creating'])
  assert.match(monitor.problems()[0]?.message ?? '', /snapshots/)
})
