// Runs alone: a fast holder that is starved of CPU is not clearly faster than a slow one.

import assert from 'node:assert/strict'
import { appendFile, truncate } from 'node:fs/promises'
import { after, afterEach, before, describe, it } from 'node:test'
import { createContainerdReader } from '../../lib/adapters/stores/containerd/blob-reader.ts'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { beyondGate } from '../support/scope.ts'
import { type BadHoldersLab, startBadHoldersLab } from './bad-holders-lab.ts'
import { holdersOf, ingestedBytes, registry, skipLab } from './containerd-lab.ts'
import { flipBit, makeLiar } from './lying/tamper.ts'

const mib = 2 ** 20

describe('a CRI pull from a bad holder', { skip: skipLab || skipWithoutNamespaces() }, () => {
  let lab: BadHoldersLab
  before(async () => {
    lab = await startBadHoldersLab()
  })
  afterEach(() => lab.throttle(0, '10gbit'))
  after(() => lab?.[Symbol.asyncDispose]())

  /** Restarts a node, which discards what it has learned about its peers. */
  async function restart(index: number): Promise<void> {
    await lab.node(index).starling.stop()
    await lab.node(index).starling.start()
    await lab.cluster.waitWhole()
  }

  it('succeeds when the index, manifest, config and layers of the only holder are damaged', async () => {
    const image = await lab.provide({ seed: 'damaged', layerCount: 12, sizeBytes: 60 * mib })
    const damages = [
      (file: string, size: number) => flipBit(file, size >> 1),
      (file: string, size: number) => truncate(file, size >> 1),
      (file: string) => appendFile(file, 'x'),
      (file: string) => truncate(file, 0),
    ]
    for (const [index, { digest, size }] of image.pulled.toSorted((a, b) => b.size - a.size).entries()) {
      await damages[index % damages.length]?.(lab.fileOf(digest), size)
    }
    await lab.pull(1, image.name)
    assert.equal(
      (await lab.node(1).starling.metric('starling_transfers_total', 'outcome="wrong-bytes"')) ?? 0,
      0,
    )
  })

  it('reads from the other holder if layer files are empty, and their holder withdraws them', {
    skip: beyondGate,
  }, async () => {
    const { name, layers } = await lab.provide({ seed: 'emptied', layerCount: 8, sizeBytes: mib }, [0, 1])
    for (const [index, { digest }] of layers.entries()) await truncate(lab.fileOf(digest, index % 2), 0)
    await lab.pull(2, name)
    assert.deepEqual(
      lab.upstream.requests().filter(({ path, bytes }) => path.includes('/blobs/') && bytes > 1),
      [],
    )
    // The pull has met only some of the empty files. A range request meets the others.
    for (const [index, { digest }] of layers.entries()) {
      const { starling } = lab.node(index % 2)
      await starling.fetch(`/v2/team/emptied/blobs/${digest}?ns=${registry}`, {
        headers: { range: 'bytes=0-' },
      })
      const isWithdrawn = async () => !(await holdersOf(lab.node(2).starling, digest)).includes(starling.name)
      await eventually(isWithdrawn, { what: `${starling.name} withdraws ${digest}` })
    }
  })

  it('can tell a file that containerd committed from one that was written to later', async () => {
    const { layers } = await lab.provide({ seed: 'modified', layerCount: 10, sizeBytes: mib })
    const { socket, contentPath } = lab.node(0).containerd
    const reader = createContainerdReader({ kind: 'containerd', socket, contentPath, namespaces: ['k8s.io'] })
    for (const { digest } of layers) {
      assert.equal((await reader.open(digest))?.isModified, false)
      await appendFile(lab.fileOf(digest), 'x')
      assert.equal((await reader.open(digest))?.isModified, true)
    }
    await reader.close()
  })

  it('leaves a 2 Mbit/s holder for a fast one', { skip: beyondGate }, async () => {
    const image = await lab.provide({ seed: 'beside', layerCount: 10, sizeBytes: 40 * mib }, [0, 1])
    const sent = async () =>
      (await lab.node(1).starling.metric('starling_request_bytes_total', 'source="local"')) ?? 0
    const before = await sent()
    await lab.throttle(0, '2mbit')
    await lab.pull(2, image.name)
    await eventually(async () => (await sent()) - before > image.pulledBytes - 2 * mib, {
      what: 'the fast holder has sent nearly everything',
    })
  })

  it('stays with a slow holder while the registry is unreachable', async () => {
    const image = await lab.provide({ seed: 'airgap', layerCount: 10, sizeBytes: 3 * mib })
    await lab.throttle(0, '5mbit')
    lab.proxy.refuse('node-3')
    await lab.pull(2, image.name).finally(() => lab.proxy.admit('node-3'))
  })

  it('leaves the only holder for the registry at 2 Mbit/s, even if every layer is small', async () => {
    const image = await lab.provide({ seed: 'slow', layerCount: 30, sizes: 'even', sizeBytes: 6 * mib })
    await lab.throttle(0, '2mbit')
    await lab.pull(1, image.name)
    assert.ok(lab.upstreamBytes() > 4 * mib, `${lab.upstreamBytes()} bytes came from the registry`)

    const { starling } = lab.node(1)
    const { avoided } = (await starling.ops<PeerView[]>('peers')).find(({ name }) => name === 'node-1') ?? {}
    assert.ok(avoided !== undefined && ['slower-than-registry', 'unresponsive'].includes(avoided.cause))
    assert.ok(Date.parse(avoided.until) > Date.parse(avoided.since))
    const labels = `peer="node-1",cause="${avoided.cause}"`
    assert.ok(((await starling.metric('starling_avoided_peer_seconds', labels)) ?? 0) > 0)
    assert.ok((await starling.cli('peers')).stdout.includes(avoided.reason))
    await lab.throttle(0, '10gbit')
    const other = await lab.provide({ seed: 'explained', layerCount: 1, sizeBytes: 1000 })
    assert.ok(
      (await starling.cli('explain', other.name)).stdout.replace(/\s+/g, ' ').includes(avoided.reason),
    )
  })

  it('succeeds on the first retry after corruption that the holder could not detect', {
    skip: beyondGate,
  }, async () => {
    const { name, largestLayer } = await lab.provide({ seed: 'undetected', sizeBytes: 16 * mib })
    await makeLiar(lab.node(0).starling, largestLayer.digest, lab.fileOf(largestLayer.digest), mib)
    await assert.rejects(lab.pull(2, name))
    // The kubelet waits 10 s before it retries. Containerd discards the failed download well within that time.
    const isDiscarded = async () => (await ingestedBytes(lab.node(2).containerd, largestLayer.digest)) === 0
    await eventually(isDiscarded, { what: 'containerd discards the download', timeoutMs: 10_000 })
    await lab.pull(2, name)
  })

  it('succeeds when containerd is paused and the link of the holder then goes down', {
    skip: beyondGate,
  }, async () => {
    await restart(1)
    const { name, largestLayer } = await lab.provide({ seed: 'paused', layerCount: 1, sizeBytes: 40 * mib })
    const { containerd } = lab.node(1)
    await lab.throttle(0, '100mbit')
    const pulled = lab.pull(1, name)
    await eventually(async () => (await ingestedBytes(containerd, largestLayer.digest)) > 0, {
      what: 'the download starts',
    })
    containerd.pause()
    await elapse(2000, "containerd's pause")
    await lab.network.setLink(0, false)
    containerd.resume()
    await pulled
    assert.ok(lab.upstreamBytes() > 0 && lab.upstreamBytes() < largestLayer.size)
  })
})
