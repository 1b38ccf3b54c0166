import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StoreBlob } from '../../../lib/base/core/content-store.ts'
import type { RequestReport } from '../../../lib/base/core/lookup.ts'
import { pullLogLimits } from '../../../lib/mirror/activity/pull-log.ts'
import { noTraffic } from '../../../lib/mirror/activity/traffic.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { digest, observed, reportOf } from './observed-log.ts'

describe('the log of pulls', () => {
  const build = fakeDigest('build')
  const image = { namespace: 'k8s.io', name: 'registry.test/team/app:1', target: build }
  const layer: StoreBlob = { digest, sizeBytes: 1000, sources: [], children: undefined }
  const blobs = [{ digest: build, sizeBytes: 1, children: [digest], sources: [] }]
  const tagRequest = (tag: string, repository = 'team/app') =>
    reportOf({ method: 'HEAD', path: `/v2/${repository}/manifests/${tag}`, bytes: 0 })

  function counted({ isDown = false } = {}) {
    const state = { isDown, ...noTraffic() }
    const parts = observed(
      (kind, bytes) => {
        state[kind] += bytes
      },
      () => state.isDown,
    )
    const download = (changes: Partial<RequestReport> = {}) =>
      parts.pulls.requested(reportOf({ source: 'peer', sizeBytes: 1000, ...changes }))
    const storeImage = () => parts.pulls.stored({ type: 'image-put', image, blobs })
    const storeLayer = () => parts.pulls.stored({ type: 'blob-put', blob: layer })
    const pause = () => {
      parts.clock.pass(10_000)
      parts.pulls.sweep()
    }
    return { ...parts, state, download, storeImage, storeLayer, pause }
  }

  it('counts the layers of retried pulls in an outage once, when their image is stored', () => {
    const { state, pulls, download, storeImage, storeLayer, pause } = counted({ isDown: true })
    for (let attempt = 0; attempt < 3; attempt++) {
      pulls.requested(tagRequest('1'))
      download()
      pause()
    }
    assert.equal(pulls.pulls().length, 1)
    storeLayer()
    state.isDown = false
    download()
    assert.equal(state.peers, 0)
    storeImage()
    assert.equal(state.peers, 1000)
  })

  it('counts no saving for a layer that has come from the registry in the end', () => {
    const { state, download, storeImage, storeLayer } = counted({ isDown: true })
    download()
    download({ status: 404 })
    storeLayer()
    storeImage()
    assert.deepEqual([state.peers, state.registry], [0, 1000])
  })

  it('counts immediately while the registry works, or if the report follows its image', () => {
    const { state, download, storeImage } = counted()
    download()
    state.isDown = true
    storeImage()
    download()
    assert.equal(state.peers, 2000)
  })

  it('counts a layer from the registry once, although two repositories have requested it', () => {
    const { state, download, storeLayer } = counted()
    for (const name of ['one', 'two']) download({ status: 404, path: `/v2/${name}/blobs/${digest}` })
    storeLayer()
    assert.equal(state.registry, 1000)
  })

  it('counts a second download of a discarded layer, even if the first was reported after it was stored', () => {
    const { state, download, storeLayer } = counted()
    storeLayer()
    download()
    download({ status: 404 })
    storeLayer()
    assert.deepEqual([state.peers, state.registry], [1000, 1000])
  })

  it('counts the bytes of an interrupted download from the registry, and those of its retry', () => {
    const { state, pulls, download, storeLayer } = counted()
    download({ bytes: 300, incomplete: true })
    download({ status: 404, offset: 300 })
    for (const reachedBytes of [300, 500, 500]) pulls.downloading([{ digest, sizeBytes: 1000, reachedBytes }])
    assert.deepEqual([state.peers, state.registry], [300, 200])
    download({ status: 404, offset: 600 })
    pulls.downloading([])
    assert.equal(state.registry, 300)
    download({ status: 404 })
    storeLayer()
    assert.equal(state.registry, 1300)
  })

  it('counts no bytes from the registry once a peer resumes the download, whatever the order of the reports', () => {
    const { state, pulls, download, storeLayer } = counted()
    download({ status: 404, startedAtMs: 2 })
    download({ bytes: 0, incomplete: true, startedAtMs: 1 })
    download({ status: 404, offset: 900, lazy: true, startedAtMs: 3 })
    download({ status: 206, offset: 400, bytes: 600, startedAtMs: 4 })
    pulls.downloading([{ digest, sizeBytes: 1000, reachedBytes: 900 }])
    storeLayer()
    assert.deepEqual([state.peers, state.registry], [600, 400])
  })

  it('needs the downloads of the store only while one from the registry may be running', () => {
    const { pulls, download, pause } = counted()
    const needs = [pulls.needsDownloads()]
    download({ status: 404 })
    for (const downloads of [[{ digest, sizeBytes: 1000, reachedBytes: 0 }], []]) {
      needs.push(pulls.needsDownloads())
      pulls.downloading(downloads)
      pause()
    }
    assert.deepEqual([...needs, pulls.needsDownloads()], [false, true, true, false])
  })

  it("counts a new node's bytes as saved and uploaded, and records no pull for it", () => {
    const { state, pulls, transfers, download, storeLayer } = counted({ isDown: true })
    download({ from: 'new-node', source: 'local', client: 'starling-boot' })
    download({ from: 'new-node', status: 404 })
    storeLayer()
    assert.deepEqual(state, { isDown: true, local: 0, peers: 1000, registry: 0, uploaded: 1000 })
    assert.deepEqual(pulls.pulls(), [])
    assert.deepEqual(
      transfers.recent().map(({ client }) => client),
      ['starling-boot'],
    )
  })

  it('adds a late layer to its pull until the image is stored', () => {
    const { pulls, download, storeImage, pause } = counted()
    const tags = () => pulls.pulls().map(({ tag }) => tag)
    pulls.requested(tagRequest('1'))
    pause()
    download()
    assert.deepEqual(tags(), ['1'])
    storeImage()
    pause()
    download()
    assert.deepEqual(tags(), ['1', undefined])
  })

  it('keeps a slow download through a flood of other pulls, and forgets those after an hour', () => {
    const { state, clock, pulls, download, storeLayer } = counted()
    download({ status: 404 })
    for (let index = 0; index < 2 * pullLogLimits.pulls; index++)
      pulls.requested(tagRequest('1', `r${index}`))
    assert.equal(pulls.pulls().length, pullLogLimits.pulls)
    storeLayer()
    assert.equal(state.registry, 1000)
    clock.pass(3_600_000)
    pulls.sweep()
    assert.deepEqual(
      pulls.pulls().map(({ repository }) => repository),
      ['team/app'],
    )
  })

  it('attributes no blob to a request that is over an hour old', () => {
    const { state, clock, download, storeLayer } = counted()
    download({ status: 404 })
    clock.pass(3_600_000)
    storeLayer()
    assert.equal(state.registry, 0)
  })

  it('limits the parts of each pull and of all pulls, and keeps the name of a pull', () => {
    const { pulls, download } = counted()
    const digests = Array.from({ length: 520 }, (_, index) => fakeDigest(`${index}`))
    for (let index = 0; index < 9; index++) {
      pulls.requested(tagRequest('1', `r${index}`))
      for (const one of digests) download({ path: `/v2/r${index}/blobs/${one}` })
    }
    assert.deepEqual(
      pulls.pulls().map(({ parts }) => [parts.size, parts.has('1')]),
      Array(pullLogLimits.parts / pullLogLimits.partsPerPull).fill([pullLogLimits.partsPerPull, true]),
    )
  })
})
