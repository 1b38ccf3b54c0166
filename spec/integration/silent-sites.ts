import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import type { TestContext } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { podObject } from '../images/prefetch/pods.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { releasedBin } from '../support/released.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import type { LabNode } from './containerd-lab.ts'
import { outlook } from './private-nodes.ts'
import { type EndpointOptions, startSilenceLab, waiting } from './silence-lab.ts'

export const hangs = () => new Promise<never>(() => {})
export const isStarling = ({ headers }: IncomingMessage) => headers['user-agent']?.startsWith('starling')
const knowsKeptCopy = async ({ starling }: LabNode, name: string) =>
  (await starling.ops<ImageView[]>('images')).some(({ reference, kept }) => reference === name && kept)

const outcomes = { 'old build': /^old/, 'new build': /^new/, error: /^Error/ }

interface PullExpectation {
  /** Only the benchmark of limits enforces it. */
  readonly withinSeconds: number
  /** Default: the valid secret. */
  readonly secret?: PullSecret
  /** Default: all nodes except the holder. */
  readonly nodes?: readonly LabNode[]
}

export type SilentSites = Awaited<ReturnType<typeof startSilentSites>>

/** A holder that runs the last release, and two pulling nodes. The last one has the newest containerd. */
export async function startSilentSites(undo: AsyncDisposableStack) {
  const releases = (await containerdReleases()).filter((one) => one.skip === false).slice(-2)
  const lab = await startSilenceLab(undo, releases)
  const { starling } = lab.node(0)
  await starling.stop()
  starling.bin = await releasedBin()
  await starling.start()
  await lab.cluster.waitWhole()
  let lastPod: Promise<unknown> = Promise.resolve()
  let count = 0

  /** A registry of its own, with an `old` build in the cluster and a `new` one under the tag. */
  async function setUp(
    t: TestContext,
    kind: 'public' | 'private' | 'archive',
    options: EndpointOptions & { hasCache?: boolean } = {},
  ) {
    const registry = `r${++count}.test`
    const repository = `${kind === 'private' ? 'team' : 'open'}/app${count}`
    const name = `${registry}/${repository}:1`
    const [cache, host] = [
      await lab.endpoint({ isPlain: options.isPlain === true }),
      await lab.endpoint(options),
    ]
    const [holder, pullers] = [lab.node(0), lab.nodes.slice(1)]
    const old = await lab.push(repository, 'old')
    if (kind === 'archive') await host.drop()
    await lab.addRegistry(registry, options.hasCache ? [cache, host] : [host])

    async function pull({ containerd }: LabNode, secret: PullSecret = pullSecret, reference = name) {
      using cri = openCri(containerd.socket)
      return await cri
        .pull(reference, kind === 'private' ? secret : undefined)
        .then((id) => (id === old.config.digest ? 'old' : 'new'), String)
    }
    const seen = (reason: string) =>
      Promise.all(
        pullers.map((node) => eventually(async () => (await outlook(node, name)) === reason, waiting)),
      )

    if (kind === 'archive') {
      await lab.import(0, name, old)
      await holder.containerd.ctr('images', 'label', name, 'io.cattle.k3s.pinned=pinned')
      for (const { starling } of pullers)
        await eventually(
          async () =>
            (await starling.ops<ExplainView>(`explain/${name}`)).steps.some(
              ({ code }) => code === 'unchecked',
            ),
          waiting,
        )
    } else assert.equal(await pull(holder), 'old')
    if (kind === 'public') await seen('public')
    if (kind === 'private') {
      const pod = { name: registry, revision: '1', images: [name], createdMs: 0 }
      lastPod = lastPod.then(() => lab.runPod(0, pod, true)).then(() => seen('namespaces'))
      await lastPod
      for (const node of pullers) await eventually(() => knowsKeptCopy(node, name), waiting)
      for (const { pods } of lab.apis.slice(1))
        pods.set(registry, { ...podObject(pod), status: { containerStatuses: [] } })
    }
    await lab.push(repository, 'new')

    /** Pulls on several nodes concurrently, and returns the longest duration in seconds. */
    async function expectPull(
      expected: keyof typeof outcomes,
      { withinSeconds, secret = pullSecret, nodes = pullers }: PullExpectation,
    ) {
      const startedMs = performance.now()
      const pulling = nodes.map(async (node) => {
        assert.match(await pull(node, secret), outcomes[expected])
        return Math.round(performance.now() - startedMs) / 1000
      })
      const durations = await Promise.all(pulling)
      t.diagnostic(`${expected}: ${durations.join(', ')} s`)
      measure(`${t.name}: ${expected} (s)`, Math.max(...durations), { atMost: withinSeconds })
      return Math.max(...durations)
    }

    /** Only the first of two pulls waits for the silent registry. */
    async function waitsOnce({ withinSeconds = 29 } = {}) {
      await expectPull('old build', { withinSeconds })
      assert.ok((await expectPull('old build', { withinSeconds: 4 })) < 20)
    }

    /** Lets the pulling nodes request the registry once. Starling's own connections then show containerd's route. */
    async function reach(nodes = pullers) {
      for (const node of nodes)
        if (kind === 'private') await pull(node, pullSecret, `${registry}/${repository}:absent`)
        else await node.starling.ops(`explain/${name}`)
    }
    return { registry, name, old, cache, host, pullers, expectPull, waitsOnce, reach }
  }

  return { lab, setUp }
}
