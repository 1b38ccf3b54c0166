// How a node responds to peers that are slow or stalled.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { configuredHosts, inOrder } from '../support/small-containerd/hosts.ts'
import { createCluster } from './harness/cluster.ts'
import { reloadsOn } from './harness/features.ts'
import { waits } from './harness/node.ts'
import type { PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
const { registry } = cluster
const holders = [await cluster.startBehindLink('a'), await cluster.startBehindLink('b')] as const
const [{ node: a, link }] = holders
const c = await cluster.start('c')
const reloads = reloadsOn(cluster)

/**
 * Whether an event happens. An expected one may take any time. Otherwise the wait is longer than the default timeouts of 2 s, and a
 * busy machine can only delay the event further.
 */
async function happens(hasHappened: () => boolean, isExpected: boolean): Promise<boolean> {
  await (isExpected ? eventually(hasHappened, { timeoutMs: 15_000 }) : elapse(3000, "the fault's length"))
  return hasHappened()
}

let striped: PushedImage | undefined

const stripes = {
  async prepare() {
    striped ??= await cluster.seed(a, undefined, { layers: [{ sizeBytes: 9 * 2 ** 20, content: 'zeros' }] })
    await holders[1].node.pull(striped)
    await cluster.announced(holders[1].node, striped)
  },
  /** The number of holders that take part while the first MiB arrives, which is a part of the first stripe. */
  async observe() {
    const links = holders.map(({ link }) => link)
    for (const one of links)
      Object.assign(one, { sentBytes: 0, beforeChunk: (bytes: number) => elapse(bytes / 2000, '2 MB/s') })
    let receivedBytes = 0
    for await (const chunk of await c.request(c.layerUrl(striped as PushedImage))) {
      receivedBytes += chunk.length
      if (receivedBytes >= 2 ** 20) break
    }
    for (const one of links) one.beforeChunk = undefined
    assert.ok(receivedBytes >= 2 ** 20)
    return links.filter(({ sentBytes }) => sentBytes > 2 ** 17).length
  },
  // A thread that is short of CPU time adds no holder.
  waits: true,
} as const

reloads('transfer.stripeThreshold', 'lets a larger blob come from two holders', {
  ...stripes,
  with: { flights: false },
  cases: [
    ['1MiB', 2],
    ['16MiB', 1],
  ],
})

reloads('transfer.stripeWidth', 'limits the holders of one blob', {
  ...stripes,
  with: { flights: false, 'transfer.stripeThreshold': '1MiB' },
  cases: [
    [2, 2],
    [1, 1],
  ],
})

/** Node a pulls an image. The registry withholds its last layer until the result is disposed. */
async function leadFlight(image: PushedImage) {
  const released = Promise.withResolvers<void>()
  let requests = 0
  const interception = registry.intercept(({ url }) =>
    url?.includes(image.layer) && ++requests ? released.promise : undefined,
  )
  const pulled = a.pull(image)
  await eventually(() => requests === 1, waits)
  return {
    async [Symbol.asyncDispose]() {
      interception[Symbol.dispose]()
      released.resolve()
      await pulled
    },
  }
}

/** Node c requests the last layer as containerd does, until the result is disposed. */
function request(image: PushedImage) {
  const cancel = new AbortController()
  const pending = { hasEnded: false, [Symbol.dispose]: () => cancel.abort() }
  const options = { signal: cancel.signal, headers: { 'user-agent': 'containerd/v2.3.0' } }
  void c.statusOf(c.layerUrl(image), options).then(() => Object.assign(pending, { hasEnded: true }))
  return pending
}

/** The same, once node c follows node a for that layer. */
async function followFlight(image: PushedImage): Promise<Disposable> {
  const follower = request(image)
  await eventually(
    () => c.view.status().flights?.some(({ digest, role }) => digest === image.layer && role === 'follow'),
    waits,
  )
  return follower
}

/** Containerd on node c has the manifest, and lists its layers as downloads that wait for a slot. */
async function queueLayers(image: PushedImage): Promise<AsyncDisposable> {
  const lifetime = new AsyncDisposableStack()
  const [queued, cancelled] = [Promise.withResolvers<void>(), Promise.withResolvers<never>()]
  const mirror = inOrder(configuredHosts(c.at('certs.d'), registry.host, {}))
  const ask: typeof mirror.ask = (request) => {
    if (!image.layers.some(({ digest }) => request.path.includes(digest))) return mirror.ask(request)
    queued.resolve()
    return cancelled.promise
  }
  const pulled = c.containerd.pull(image.name, { hosts: [{ ask }] })
  await Promise.race([queued.promise, pulled])
  lifetime.defer(async () => {
    cancelled.reject(new Error('cancelled'))
    await assert.rejects(pulled)
  })
  for (const { digest, size } of image.layers) {
    const ref = `k8s.io/1/layer-${digest}`
    const dir = join(c.containerd.contentPath, 'ingest', hash('sha256', ref))
    await mkdir(dir, { recursive: true })
    lifetime.defer(() => rm(dir, { recursive: true, force: true }))
    for (const [name, text] of Object.entries({ ref, total: String(size), data: '' }))
      await writeFile(join(dir, name), text)
  }
  return lifetime
}

reloads('transfer.readAhead', 'lets a queued layer arrive before containerd requests it', {
  cases: [
    ['4MiB', true],
    ['1MiB', false],
  ],
  async observe(limit) {
    const image = await registry.push(undefined, {
      layers: [{ sizeBytes: 2 * 2 ** 20 }, { sizeBytes: 1000 }],
    })
    await using _flight = await leadFlight(image)
    await using _queue = await queueLayers(image)
    using _follower = await followFlight(image)
    const isRequested = () => {
      const { running, recent } = a.view.transfers()
      return [...running, ...recent].some(
        ({ target, client }) => target === image.layers[0]?.digest && client === 'c',
      )
    }
    return await happens(isRequested, limit === '4MiB')
  },
})

reloads('flightPatience', "ends the wait for a layer that the image's leader does not begin", {
  cases: [
    ['20s', false],
    ['500ms', true],
  ],
  async observe(patience) {
    const image = await registry.push(undefined, { layers: [{ sizeBytes: 1000 }, { sizeBytes: 1000 }] })
    const first = { ...image, layer: image.layers[0]?.digest ?? image.layer }
    await using _flight = await leadFlight(first)
    await using _queue = await queueLayers(image)
    using _first = await followFlight(first)
    using second = request(image)
    return await happens(() => second.hasEnded, patience === '500ms')
  },
})

const abandonsHolder = {
  // Node c must not avoid the holder for an earlier fault.
  prepare: () => c.restart({}),
  cases: [
    ['1m', 'complete'],
    ['100ms', 'abandoned'],
  ],
  async observe(timeout: unknown) {
    const image = await cluster.seed(a, undefined, { layers: [{ sizeBytes: 2 ** 19 }] })
    const repaired = Promise.withResolvers<void>()
    // Only the layer stalls, because the read of a manifest has its own timeout.
    link.beforeChunk = (_, offset) => offset > 2 ** 17 && repaired.promise
    let outcome: string | undefined
    const ended = c
      .request(c.layerUrl(image))
      .then(async (body) => body.statusCode === 200 && (await body.toArray()))
      .catch(() => false)
      .then((isComplete) => {
        outcome = isComplete ? 'complete' : 'abandoned'
      })
    await happens(() => outcome !== undefined, timeout === '100ms').finally(repaired.resolve)
    await ended
    return outcome
  },
} as const

reloads('registry.stallTimeout', 'ends the wait for a stalled holder', {
  ...abandonsHolder,
  with: { flights: false },
})
