// A build's users last as long as its copies, and their records can be compared with the creation of a namespace.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { accessSettings } from '../../../../lib/base/config/tag-policy.ts'
import { unknownHosts } from '../../../../lib/base/core/hosts-snapshot.ts'
import type { ImageUse } from '../../../../lib/base/core/kept-image.ts'
import { type PodFacts, userIdOf } from '../../../../lib/base/core/pods.ts'
import { userRecords } from '../../../../lib/images/keep/keep-facts.ts'
import { resolutionMs } from '../../../../lib/images/keep/plan/policy.ts'
import { PodUsers } from '../../../../lib/images/keep/pod-users.ts'
import { recordingLog } from '../../../support/fake-cluster.ts'
import { configWith } from '../../../support/fixtures.ts'
import { dayMs, minuteMs } from './simulated-cluster.ts'
import type { SimulatedNode } from './simulated-node.ts'
import { start } from './start.ts'

const hourMs = 60 * minuteMs

/** Three nodes, an API server, and pods of one image on the first node. */
function startPods(keepUsed: object = {}) {
  const settings = { keepUsed: { enabled: true, ...keepUsed }, public: { duringOutage: 'namespaces' } }
  const { cluster, first } = start(3, JSON.stringify(settings))
  const { clock } = cluster
  const image = cluster.build('app:1')
  const api = { isUp: true, namespaces: new Map<string, number>(), pods: [] as PodFacts[] }
  const respond = async <T>(result: T) => (api.isUp ? result : Promise.reject(new Error('down')))
  const users = new PodUsers(() => respond(api.pods), recordingLog(), {
    clock,
    stepMs: () => resolutionMs(cluster.policy),
    readNamespace: (name) => respond({ createdMs: api.namespaces.get(name) ?? 0 }),
  })
  let containers: ImageUse[] = []
  let count = 0

  async function report(): Promise<void> {
    const uses = containers.map((use) => ({ ...use, lastUsedMs: clock.wallMs() }))
    first.podUses = (await users.identify(uses)).uses
    first.reportUse()
  }
  return {
    cluster,
    first,
    image,
    api,
    /** Replaces any namespace of that name. The containers of its pods stay. */
    createNamespace(name: string): void {
      api.pods = api.pods.filter(({ namespace }) => namespace !== name)
      api.namespaces.set(name, clock.wallMs())
    },
    async run(namespace: string): Promise<void> {
      const pod = { namespace, name: 'pod', uid: `uid-${count++}` }
      const images = [{ name: image.name, isAwaited: false }]
      api.pods.push({ ...pod, pullSecrets: [], pullErrors: [], isFinished: false, images })
      containers.push({
        namespace: 'k8s.io',
        image: image.digest,
        sinceMs: clock.wallMs(),
        lastUsedMs: 0,
        pod,
      })
      first.pull(image)
      await report()
    },
    endPods(): Promise<void> {
      ;[containers, api.pods] = [[], []]
      return report()
    },
    /** The containers are listed in each step. */
    async pass(durationMs: number, stepMs = 2000): Promise<void> {
      for (let passedMs = 0; passedMs < durationMs; passedMs += stepMs) {
        await cluster.pass(stepMs, stepMs)
        await report()
      }
    },
    /** Whether the present namespace of that name counts as a user. */
    isUser(namespace: string, node: SimulatedNode = cluster.live().at(-1) ?? first): boolean {
      const markValues = (registry: string, repository: string) => (text: string) =>
        cluster
          .viewOf(node)
          .marked({ registry, repository, text })
          .map(({ node: { peerId }, value }) => ({ peerId, value }))
      const hasRun = userRecords({ markValues }, () =>
        accessSettings(configWith(settings), () => unknownHosts),
      )
      const build = { registry: 'r.test', repository: 'app', digest: image.digest }
      return hasRun(build, userIdOf({ namespace, pullSecrets: [] }), api.namespaces.get(namespace))
    },
  }
}

it('a user lasts through an outage that outlasts the period, and ends with the copies', async () => {
  const { cluster, first, createNamespace, run, endPods, pass, isUser } = startPods({ period: '1d' })
  createNamespace('shop')
  await run('shop')
  await pass(minuteMs)
  await endPods()
  first.collect()
  cluster.isRegistryUp = false
  await pass(10 * dayMs, hourMs)
  assert.equal(isUser('shop'), true)
  cluster.isRegistryUp = true
  await pass(12 * minuteMs)
  assert.equal(isUser('shop'), false)
})

it('a keeper that has missed a user learns of it from the other keeper', async () => {
  const { cluster, first, image, createNamespace, run, endPods, pass, isUser } = startPods()
  for (const name of ['early', 'late']) createNamespace(name)
  await run('early')
  await pass(minuteMs)
  const absent = cluster.keepers(image).find((node) => node !== first) ?? assert.fail()
  absent.stop()
  await run('late')
  await pass(6000)
  await endPods()
  first.collect()
  await pass(4000)
  absent.start()
  await pass(minuteMs)
  first.stop()
  await pass(minuteMs)
  assert.equal(isUser('late'), true)
})

for (const [title, keepUsed] of [
  ['with copies', {}],
  ['without copies', { exclude: ['r.test/app'] }],
] as const)
  describe(`the record of an image ${title}`, () => {
    it('covers a new namespace within seconds, and a recreated one only once it has run the image', async () => {
      const { createNamespace, run, endPods, pass, isUser } = startPods(keepUsed)
      for (let round = 0; round < 3; round++) {
        await pass(minuteMs)
        createNamespace('ci')
        await pass(2000)
        const before = isUser('ci')
        await run('ci')
        await pass(8000)
        assert.deepEqual([round, before, isUser('ci')], [round, false, true])
        await endPods()
      }
    })

    for (const isUp of [true, false])
      it(`passes from an orphaned container to no later tenant, while the API server is ${isUp ? 'up' : 'unreachable'}`, async () => {
        const { api, createNamespace, run, pass, isUser } = startPods(keepUsed)
        for (const name of ['shop', 'other']) createNamespace(name)
        await run('shop')
        await run('other')
        await pass(dayMs, hourMs)
        createNamespace('shop')
        api.isUp = isUp
        await pass(dayMs, hourMs)
        assert.deepEqual([isUser('shop'), isUser('other')], [false, true])
      })

    it('changes at most once an hour for a job that runs every minute', async () => {
      const { cluster, createNamespace, run, endPods, pass } = startPods(keepUsed)
      createNamespace('cron')
      const records = new Set<number | undefined>()
      for (let minute = 0; minute < 60; minute++) {
        await run('cron')
        await pass(minuteMs, 20_000)
        await endPods()
        for (const { text, value } of cluster.nodes.flatMap(({ marks, useMarks }) => [...marks, ...useMarks]))
          if (text.includes(' user ')) records.add(value)
      }
      assert.deepEqual([records.size, cluster.counts.renewals], [1, 0])
    })
  })

it('the record of a running pod is renewed, because the last release lets it expire', async () => {
  const { cluster, first, createNamespace, run, pass } = startPods()
  createNamespace('shop')
  await run('shop')
  await pass(3 * dayMs, hourMs)
  const [user] = first.copies.values().next().value?.copy.users ?? []
  assert.ok(cluster.clock.wallMs() - (user?.lastUsedMs ?? 0) <= 13 * hourMs)
})
