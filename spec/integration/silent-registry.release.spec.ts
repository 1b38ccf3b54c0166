import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import { isProbeName } from '../../lib/base/core/probe-name.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { elapse } from '../support/elapse.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithoutReleased } from '../support/released.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import type { LabNode } from './containerd-lab.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { reports } from './private-nodes.ts'
import { waiting } from './silence-lab.ts'
import { hangs, isStarling, type SilentSites, startSilentSites } from './silent-sites.ts'

const skip = skipPrefetch || skipWithoutNamespaces() || skipWithoutReleased()
const certsDirOf = ({ starling }: LabNode) => join(starling.dir, 'certs.d')
const probeDirs = async (node: LabNode) => (await readdir(certsDirOf(node))).filter(isProbeName)

describe('a registry that does not respond, on containerd 1.7 and 2', { skip }, () => {
  const undo = new AsyncDisposableStack()
  let lab: SilentSites['lab']
  let setUp: SilentSites['setUp']

  before(async () => {
    ;({ lab, setUp } = await startSilentSites(undo))
  })
  after(() => undo.disposeAsync())

  describe('concurrently', { concurrency: 8 }, () => {
    it('a silent name server delays one pull, and a slow one changes no build', async (t) => {
      const options = { hostname: 'named.test' } as const
      const both = [await setUp(t, 'public', options), await setUp(t, 'private', options)]
      lab.dns.delayMs = Infinity
      await Promise.all(both.map(({ host, waitsOnce }) => host.drop().then(() => waitsOnce())))
      lab.dns.delayMs = 0
      await Promise.all(both.map(({ host }) => host.restore()))
      await elapse(10_000, 'the time since the recovery')
      await Promise.all(both.map(({ expectPull }) => expectPull('new build', { withinSeconds: 4 })))
      const slow = await setUp(t, 'public', options)
      lab.dns.delayMs = 4_500
      await slow.expectPull('new build', { withinSeconds: 20 })
    })

    for (const isPlain of [false, true])
      for (const kind of ['public', 'private'] as const) {
        const title = `a ${kind} image over ${isPlain ? 'HTTP' : 'TLS'}`

        it(`${title}: an outage delays one pull, and a later interruption of 14 s leaves the decision to the registry`, async (t) => {
          const { registry, host, pullers, expectPull, waitsOnce } = await setUp(t, kind, { isPlain })
          const interrupted = async (...pull: Parameters<typeof expectPull>) => {
            await host.drop()
            await Promise.all([expectPull(...pull), elapse(14_000, 'the interruption').then(host.restore)])
          }
          await host.drop()
          await waitsOnce()
          for (const node of pullers) assert.ok(await reports(node, 'REGISTRY_UNREACHABLE', registry))
          await host.restore()
          await elapse(65_000, 'an idle minute between two outages')
          if (kind === 'private')
            await interrupted('error', { withinSeconds: 24, secret: { ...pullSecret, password: 'revoked' } })
          await interrupted('new build', { withinSeconds: 24 })
        })

        it(`${title}: with the registry silent, a failing cache causes an outage, unless it fails only for Starling`, async (t) => {
          const { cache, host, expectPull, waitsOnce } = await setUp(t, kind, { isPlain, hasCache: true })
          cache.intercept = async () => 503
          await host.drop()
          await waitsOnce()
          cache.intercept = async (request) => (isStarling(request) ? 503 : undefined)
          await expectPull('new build', { withinSeconds: 4 })
        })
      }

    for (const options of [{ isPlain: true }, { needsCertificate: true }])
      it(`a preloaded archive is served in an air gap, and the registry's build after it: ${Object.keys(options)}`, async (t) => {
        const { host, expectPull, waitsOnce } = await setUp(t, 'archive', options)
        await waitsOnce()
        await host.restore()
        await elapse(10_000, 'the time since the recovery')
        await expectPull('new build', { withinSeconds: 4 })
      })

    for (const kind of ['public', 'private'] as const)
      it(`explain names the cache that refuses a ${kind} image`, async (t) => {
        const { cache, host, name } = await setUp(t, kind, { hasCache: true })
        cache.intercept = async () => 401
        host.intercept = async () => 503
        const { starling } = lab.node(1)
        lab.apis[1]?.pods.delete(name.replace(/\/.*/, ''))
        const { verdict } = await starling.ops<ExplainView>(`explain/${name}`)
        assert.ok(verdict.includes(new URL(cache.url).host), verdict)
      })

    for (const kind of ['public', 'private'] as const)
      it(`a registry that is slow after its recovery decides on a ${kind} image`, async (t) => {
        const { host, expectPull } = await setUp(t, kind)
        await host.drop()
        await expectPull('old build', { withinSeconds: 29 })
        await elapse(30_000, 'the rest of the outage, in which the first probes end')
        host.intercept = async ({ url }) =>
          void (url?.includes('/manifests/') && (await elapse(2_500, 'latency')))
        await host.restore()
        await elapse(10_000, 'the time since the recovery')
        await expectPull('new build', { withinSeconds: 29 })
      })

    for (const kind of ['public', 'private'] as const)
      it(`a gateway's timeouts delay one pull of a ${kind} image, and the registry decides after a slow recovery`, async (t) => {
        const { host, expectPull, waitsOnce } = await setUp(t, kind)
        host.intercept = () => elapse(10_000, "the gateway's timeout").then(() => 504)
        await waitsOnce()
        host.intercept = async () => void (await elapse(2_500, 'latency'))
        await elapse(10_000, 'the time since the recovery')
        await expectPull(kind === 'public' ? 'new build' : 'error', {
          withinSeconds: 90,
          secret: { ...pullSecret, password: 'revoked' },
        })
      })

    for (const path of ['/manifests/', '/token'])
      it(`a registry that needs 4 s for ${path} refuses a revoked secret`, async (t) => {
        const { host, expectPull } = await setUp(t, 'private')
        host.intercept = async ({ url }) => void (url?.includes(path) && (await elapse(4_000, 'latency')))
        await expectPull('error', { withinSeconds: 90, secret: { ...pullSecret, password: 'revoked' } })
        await expectPull('new build', { withinSeconds: 29 })
      })

    it('explain reports no outage for a slow token service', async (t) => {
      const { host, name } = await setUp(t, 'private')
      host.intercept = async ({ url }) => void (url?.includes('/token') && (await elapse(5_000, 'latency')))
      const { steps } = await lab.node(1).starling.ops<ExplainView>(`explain/${name}`)
      assert.equal(steps.find(({ step }) => step === 'fallback')?.code, 'available')
    })

    it('peers serve a private image while the gateway of the token service times out', async (t) => {
      const { host, expectPull } = await setUp(t, 'private')
      host.intercept = async ({ url }) =>
        url?.startsWith('/token') ? elapse(5_000, "the gateway's timeout").then(() => 504) : undefined
      await expectPull('old build', { withinSeconds: 20 })
      await expectPull('old build', { withinSeconds: 20 })
    })

    it('peers serve a private image if the token service fails for containerd and hangs for Starling', async (t) => {
      const { host, expectPull } = await setUp(t, 'private')
      host.intercept = async (request) =>
        request.url?.startsWith('/token') ? (isStarling(request) ? hangs() : 503) : undefined
      await expectPull('old build', { withinSeconds: 29 })
    })

    it('a brief failure after a recovery between two probes does not serve the old build', async (t) => {
      const { host, expectPull } = await setUp(t, 'public')
      await host.drop()
      await Promise.all([expectPull('old build', { withinSeconds: 29 }), elapse(50_000, 'the outage')])
      await host.restore()
      await elapse(20_000, 'the time since the recovery')
      await host.drop()
      await Promise.all([
        expectPull('new build', { withinSeconds: 13 }),
        elapse(3_000, 'the interruption').then(host.restore),
      ])
    })

    it('overlapping pulls get the new build from a distant cache that fails only for Starling', async (t) => {
      const { cache, host, expectPull } = await setUp(t, 'public', { hasCache: true })
      cache.intercept = (request) =>
        elapse(300, 'latency').then(() => (isStarling(request) ? 503 : undefined))
      await host.drop()
      await Promise.all(
        Array.from({ length: 10 }, (_, at) =>
          elapse(700 * at, 'the pace').then(() => expectPull('new build', { withinSeconds: 16 })),
        ),
      )
    })

    it('a slow cache resolves the tag, although the registry behind it is silent', async (t) => {
      const { cache, host, expectPull } = await setUp(t, 'public', { hasCache: true })
      cache.intercept = async ({ url }) =>
        void (url?.includes('/manifests/1') && (await elapse(3_000, 'latency')))
      await host.drop()
      await expectPull('new build', { withinSeconds: 16 })
    })

    it('silence and recovery are detected behind a proxy that only containerd has', async (t) => {
      const { host, expectPull, waitsOnce } = await setUp(t, 'archive', { hostname: 'proxied.test' })
      host.intercept = hangs
      await waitsOnce()
      host.intercept = undefined
      await elapse(10_000, 'the time since the recovery')
      await expectPull('new build', { withinSeconds: 4 })
    })

    it('a registry that is silent only for Starling still resolves the tag', async (t) => {
      const { host, expectPull } = await setUp(t, 'public')
      host.intercept = async (request) => (isStarling(request) ? hangs() : undefined)
      await expectPull('new build', { withinSeconds: 10 })
    })

    it('many pulls share one wait for a silent cache and a silent token service', async (t) => {
      const { cache, host, pullers, expectPull } = await setUp(t, 'public', { hasCache: true })
      await cache.drop()
      host.intercept = async ({ url }) =>
        url?.startsWith('/token') ? hangs() : void (await elapse(1_200, 'a distant registry'))
      await expectPull('old build', {
        withinSeconds: 30,
        nodes: pullers.flatMap((node) => Array(8).fill(node)),
      })
      await expectPull('old build', { withinSeconds: 4 })
    })
  })

  // The silent name server of the concurrent tests would stall Starling's own request.
  it("a registry behind containerd's own proxy resolves the tag, although it is slow after its recovery", async (t) => {
    const { host, expectPull } = await setUp(t, 'archive', { hostname: 'proxied.test' })
    host.intercept = hangs
    await expectPull('old build', { withinSeconds: 29 })
    host.intercept = async ({ url }) =>
      void (url?.includes('/manifests/') && (await elapse(2_500, 'latency')))
    await elapse(15_000, 'the time since the recovery')
    await expectPull('new build', { withinSeconds: 29 })
  })

  it('probes leave nothing behind, even after a crash', async (t) => {
    const { host, expectPull, pullers } = await setUp(t, 'private')
    const [first, ...others] = pullers as [LabNode, ...LabNode[]]
    for (const node of pullers) assert.ok(!(await reports(node, 'PULL_FAILING', '.invalid')))
    for (const { starling } of others) await starling.stop()
    await host.drop()
    await expectPull('old build', { withinSeconds: 29, nodes: [first] })
    await first.starling.kill()
    assert.notDeepEqual(await probeDirs(first), [])
    for (const node of others) assert.deepEqual(await probeDirs(node), [])
    await Promise.all(pullers.map(({ starling }) => starling.start(waiting.timeoutMs)))
    assert.deepEqual(await probeDirs(first), [])
    for (const { containerd } of pullers) {
      assert.doesNotMatch(await containerd.ctr('images', 'ls', '-q'), /\.invalid/)
      assert.doesNotMatch(await containerd.ctr('leases', 'ls'), /gc\.expire/)
    }
  })

  it('with a read-only hosts directory, the second entry is the evidence', async (t) => {
    const { host, expectPull, pullers, waitsOnce, name } = await setUp(t, 'public')
    for (const node of pullers) {
      const dir = certsDirOf(node)
      await runOrFail('nsenter', [
        '--mount',
        `--target=${node.starling.pid}`,
        'mount',
        '--bind',
        '-o',
        'ro',
        dir,
        dir,
      ])
      await node.starling.ops(`explain/${name}`)
    }
    await host.drop()
    await waitsOnce({ withinSeconds: 70 })
    await host.restore()
    await expectPull('new build', { withinSeconds: 4 })
  })
})
