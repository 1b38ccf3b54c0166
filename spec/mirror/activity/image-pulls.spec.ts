import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test } from 'node:test'
import type { ListedDownload } from '../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { RequestReport } from '../../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import { listPulls } from '../../../lib/mirror/activity/image-pulls.ts'
import { decodeLoadMessage, encodeLoadMessage } from '../../../lib/mirror/activity/load.ts'
import { PullLog } from '../../../lib/mirror/activity/pull-log.ts'
import { waitingPulls } from '../../../lib/mirror/activity/pull-states.ts'
import { fakeLoad } from '../../support/fake-health.ts'
import { fc } from '../../support/fast-check.ts'
import { parsedReport } from '../../support/request-report.ts'

const id = (name: string) => `sha256:${hash('sha256', name)}` as Digest
const documents = {
  index: ['one', 'arm'],
  one: ['config', 'base', 'a', 'b', 'c'],
  arm: ['x', 'y'],
  two: ['config2', 'base', 'd'],
}
const manifests = new Map(
  Object.entries(documents).map(([name, children]) => [
    id(name),
    { mediaType: '', children: children.map(id), childSizes: children.map(() => 100) },
  ]),
)

function node() {
  const time = { nowMs: 1e6 }
  const requests = new PullLog({ wallMs: () => time.nowMs, monotonicMs: () => time.nowMs })
  const downloads = new Map<string, ListedDownload>()
  const request = (path: string, more: Partial<RequestReport> = {}) => {
    const report = {
      method: 'GET',
      path: `/v2/app/${path}`,
      registry: 'r.test',
      status: 404,
      peers: [],
      durationMs: 0,
      startedAtMs: ++time.nowMs,
    }
    if (more.status === 200) requests.answering(path, [parsedReport({ ...report, ...more, running: path })])
    else requests.requested(parsedReport({ ...report, ...more }))
  }
  const download = (name: string, reachedBytes: number) => {
    request(`blobs/${id(name)}`)
    downloads.set(id(name), { digest: id(name), sizeBytes: 100, reachedBytes })
  }
  const store = {
    downloads,
    hasBlob: async (digest: Digest) => digest === id('base'),
    manifest: async (digest: Digest) => manifests.get(digest),
    resolve: () => undefined,
  }
  const filter = new OfferFilter({ excluded: [/:secret$/] })
  const waiting = () => waitingPulls(requests.pulls(), filter, () => false, time.nowMs)
  const list = () => listPulls(requests.pulls(), filter, store, time.nowMs, waiting())
  const rows = async () => (await list()).map(({ image, bytes, sizeBytes }) => [image, bytes, sizeBytes])
  return { time, requests, downloads, request, download, list, rows }
}

function pullingNode() {
  const pulling = node()
  for (const target of ['1', id('index'), id('one'), id('arm')]) pulling.request(`manifests/${target}`)
  pulling.download('a', 30)
  pulling.request(`blobs/${id('b')}`, { status: 200, bytes: 20, peers: ['node-2'] })
  return pulling
}

test('the requests for an index are one pull, with the source of each layer', async () => {
  const { rows, list } = pullingNode()
  assert.deepEqual(await rows(), [['r.test/app:1', 150, 400]])
  assert.deepEqual(
    (await list())[0]?.layers.map(({ source, from }) => [source, ...from].join()),
    ['local', 'registry', 'peers,node-2', 'waiting'],
  )
})

test('two tags of a repository are separate pulls, and each ends with its image', async () => {
  const { request, download, rows, requests } = pullingNode()
  for (const target of ['2', id('two')]) request(`manifests/${target}`)
  download('d', 5)
  assert.deepEqual(await rows(), [
    ['r.test/app:1', 150, 400],
    ['r.test/app:2', 105, 200],
  ])
  requests.stored({
    type: 'image-put',
    image: { namespace: '', name: 'r.test/app:1', target: id('index') },
    blobs: [],
  })
  assert.deepEqual(await rows(), [['r.test/app:2', 105, 200]])
})

test('an ambiguous tag is not guessed', async () => {
  const { request, download, rows } = node()
  for (const target of ['1', '2', id('two')]) request(`manifests/${target}`)
  download('d', 5)
  assert.deepEqual(await rows(), [[`r.test/app@${id('two')}`, 105, 200]])
})

test('a pull keeps its tag while it waits for a download slot, and a pull by digest has none', async () => {
  const { request, download, rows, time } = node()
  request('manifests/2')
  time.nowMs += 60_000
  request(`manifests/${id('two')}`)
  download('d', 0)
  assert.equal((await rows())[0]?.[0], 'r.test/app:2')
  request(`manifests/${id('two')}`, { method: 'HEAD' })
  assert.equal((await rows())[0]?.[0], `r.test/app@${id('two')}`)
})

test('latest is listed by its tag, and an excluded image is not listed', async () => {
  for (const tag of ['latest', 'secret']) {
    const { request, download, rows } = node()
    request(`manifests/${tag}`, { reasonCode: 'excluded' })
    request(`manifests/${id('two')}`)
    download('d', 5)
    assert.deepEqual(await rows(), tag === 'latest' ? [['r.test/app:latest', 105, 200]] : [])
  }
})

test('a long download from the registry stays listed until it is cancelled', async () => {
  const { time, downloads, rows } = pullingNode()
  time.nowMs += 3_600_000
  assert.equal((await rows()).length, 1)
  downloads.clear()
  time.nowMs += 15_000
  assert.deepEqual(await rows(), [])
})

test('a pull that has failed at its registry leaves the list immediately', async () => {
  const { request, downloads, rows } = pullingNode()
  request(`blobs/${id('a')}`, { afterRegistry: true })
  assert.equal((await rows()).length, 1)
  downloads.clear()
  assert.deepEqual(await rows(), [])
})

test('a pull that waits for its registry is listed once, also for peers', async () => {
  const { time, requests, request, download, downloads, list } = node()
  for (const target of ['2', id('two')]) request(`manifests/${target}`)
  download('d', 5)
  requests.downloading([...downloads.values()])
  request('manifests/1', { method: 'HEAD', beforeRegistry: true })
  time.nowMs += 60_000
  const pulls = await list()
  assert.deepEqual(
    pulls.map(({ image, bytes, isWaiting }) => [image, bytes, isWaiting]),
    [
      ['r.test/app:2', 105, true],
      ['r.test/app:1', 0, true],
    ],
  )
  const message = { type: 'response', id: 1, load: { ...fakeLoad(), pullCount: 2, pulls } } as const
  assert.partialDeepStrictEqual(decodeLoadMessage(encodeLoadMessage(message)), message)
})

test('a pull without a known manifest has no size, and an upload is no pull', async () => {
  const { request, download, rows } = node()
  request(`blobs/${id('b')}`, { status: 200, bytes: 20, from: 'peer' })
  download('a', 30)
  assert.deepEqual(await rows(), [['r.test/app', 30, null]])
})

test('pulls and roll calls are decoded, or rejected as malformed if they are corrupt', async () => {
  const load = { ...fakeLoad(), pullCount: 1, pulls: await pullingNode().list() }
  const rollCall = { source: 's', expected: 2, missing: [{ name: 'a', forMs: 5 }], unnamed: 1 }
  for (const message of [
    { type: 'response', id: 1, load },
    { type: 'query', id: 1, withHealth: false, rollCall },
  ] as const) {
    const body = encodeLoadMessage(message)
    assert.partialDeepStrictEqual(decodeLoadMessage(body), message)
    const property = fc.property(fc.nat(body.length - 1), fc.nat(255), (at, byte) => {
      try {
        decodeLoadMessage(body.with(at, byte))
      } catch (error) {
        assert.partialDeepStrictEqual({ ...(error as object) }, { code: 'WIRE_MALFORMED' })
      }
    })
    await fc.assert(property, { seed: 1, numRuns: 2000 })
  }
})
