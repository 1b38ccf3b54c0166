import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type {
  EventView,
  ExplainView,
  HistoryView,
  TransfersView,
  TransferView,
} from '../../lib/base/core/activity-view.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { opsGet } from '../support/cluster/ops-client.ts'
import { imageSizeBytes, pullThrough } from '../support/cluster/pull.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { checkAgainst, type Description } from '../support/open-api.ts'

const here = 'registry.test/team/app:1'
const elsewhere = 'registry.test/team/other:2'
let own: PlatformImage
let other: PlatformImage
let large: PlatformImage
let cluster: Cluster
let node: ClusterNode

const sum = ({ slots }: HistoryView, what: 'here' | 'upstream' | 'misses') =>
  slots.reduce((total, slot) => total + slot[what], 0)

describe('node activity', () => {
  before(async () => {
    own = await buildImage({ seed: 'own', layers: [{ sizeBytes: 300_000 }, { sizeBytes: 5000 }] })
    other = await buildImage({ seed: 'other', layers: [{ sizeBytes: 70_000 }] })
    large = await buildImage({ seed: 'large', layers: [{ sizeBytes: 50_000_000, content: 'zeros' }] })
    cluster = await createCluster({ settings: unchecked, nodes: 1 })
    node = cluster.node(0)
    await putImage(node, here, own)
    await eventually(async () => (await node.ops<ExplainView>(`explain/${here}`)).code === 'here')
    assert.equal(await pullThrough(node, here, own), imageSizeBytes(own))
    assert.equal(await pullThrough(node, elsewhere, other), 0)
  })
  after(() => cluster?.dispose())

  it('lists each request, with the reason for each miss', async () => {
    const recent = await eventually(async () => {
      const { recent } = await node.ops<TransfersView>('transfers')
      return recent.length === 9 ? recent : undefined
    })
    const states = recent.map(({ state, source, target }) => `${state} ${source} ${target}`)
    assert.equal(states.at(-1), 'done local 1')
    assert.equal(states[0], `missed none ${other.layers[0]?.digest}`)
    assert.deepEqual([recent[0]?.reasonCode, recent.at(-1)?.reasonCode], ['no-holder', 'local'])
    const layer = recent.find(({ target }) => target === own.layers[0]?.digest)
    assert.deepEqual([layer?.bytes, layer?.sizeBytes], [own.layers[0]?.size, own.layers[0]?.size])
  })

  it('counts bytes once per source, and upstream bytes when they reach the store', async () => {
    const before = await node.ops<HistoryView>('history')
    assert.deepEqual([sum(before, 'here'), sum(before, 'misses')], [imageSizeBytes(own), 4])
    assert.equal(sum(before, 'upstream'), 0)
    await putImage(node, elsewhere, other)
    await eventually(
      async () => sum(await node.ops<HistoryView>('history'), 'upstream') === imageSizeBytes(other),
    )
  })

  it('explains an image step by step, with its last requests', async () => {
    const { steps, content, last } = await eventually(async () => {
      const view = await node.ops<ExplainView>(`explain/${elsewhere}`)
      return view.code === 'here' ? view : undefined
    })
    assert.deepEqual(
      content.map(({ kind, here }) => [kind, here]),
      ['manifest', 'config', 'layer'].map((kind) => [kind, true]),
    )
    assert.deepEqual(
      steps.map(({ step, state }) => `${step} ${state}`),
      ['hosts bad', 'rule good', 'tag good', 'content good', 'order good', 'fallback good'],
    )
    assert.deepEqual(
      last.map(({ state }) => state),
      ['missed', 'missed', 'missed', 'missed'],
    )
  })

  it('numbers events consecutively, and replays them to a late subscriber', async () => {
    const events: EventView[] = []
    const ended = new AbortController()
    const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(30_000)])
    for await (const event of createOpsClient(node.opsSocket).events({ after: 0, signal })) {
      events.push(event)
      const codes = new Set(events.map(({ kind, code }) => `${kind} ${code}`))
      if (['image appeared', 'pull done', 'pull missed'].every((code) => codes.has(code))) ended.abort()
    }
    assert.deepEqual(
      events.map(({ id }) => id),
      events.map((_, index) => index + 1),
    )
    const done = events.find(({ code }) => code === 'done')
    assert.match(done?.text ?? '', /^registry\.test\/team\/app:1: 30\d KiB from this node$/)
    const missed = events.find(({ code }) => code === 'missed')
    assert.deepEqual(
      [missed?.reasonCode, missed?.text],
      ['no-holder', `${elsewhere}: downloaded from the registry`],
    )
  })

  it('shows a running request, which keeps its ID when it ends', async () => {
    const layer = large.layers[0]
    const path = `/v2/team/large/blobs/${layer?.digest}?ns=registry.test`
    await putImage(node, 'registry.test/team/large:1', large)
    await eventually(async () => (await node.fetch(path, { method: 'HEAD' })).status === 200)
    let running: TransferView | undefined
    const answer = await node.fetch(path, {
      async onBytes() {
        running ??= await eventually(async () => {
          const { running } = await node.ops<TransfersView>('transfers')
          return running.find(({ target, sizeBytes }) => target === layer?.digest && sizeBytes !== null)
        })
      },
    })
    assert.equal(answer.bytes, layer?.size)
    assert.equal(running?.sizeBytes, layer?.size)
    assert.ok((running?.bytes ?? 0) < answer.bytes)
    const ended = await eventually(async () => {
      const { recent } = await node.ops<TransfersView>('transfers')
      return recent.find(({ id }) => id === running?.id)
    })
    assert.deepEqual([ended.state, ended.bytes], ['done', answer.bytes])
  })

  it('every API response matches the OpenAPI description', async () => {
    const description = await node.ops<Description>('openapi.json')
    const check = checkAgainst(description)
    await node.fetch('/v2/?ns=registry.test', { headers: { 'starling-request': 'named' } })
    const names = {
      image: [here, elsewhere, own.root.digest, 'docker.io/none'],
      node: [node.name],
      id: ['named'],
    }
    const wrong: string[] = []
    for (const path of Object.keys(description.paths)) {
      const [braces = '', name = ''] = /\{(\w+)\}/.exec(path) ?? []
      for (const value of name in names ? names[name as keyof typeof names] : ['']) {
        const { status, body } = await opsGet(
          node.opsSocket,
          `${path.replace(braces, encodeURIComponent(value))}?follow=false`,
        )
        assert.equal(status, 200, `${path} ${value}: ${body}`)
        const events = body.matchAll(/^data: (.*)$/gm)
        if (path.endsWith('/events'))
          for (const [, data = ''] of events) wrong.push(...check.named('Event', JSON.parse(data)))
        else if (!path.endsWith('/metrics')) wrong.push(...check.answer(path, JSON.parse(body)))
      }
    }
    assert.deepEqual(wrong, [])
  })
})
