import assert from 'node:assert/strict'
import { after, before, describe, it, type TestContext } from 'node:test'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { secrets } from './login-registry.ts'
import { type LabPod, type Limit, openRateLimitLab, type RateLimitLab } from './rate-limit-lab.ts'

const programs = await findKubernetes()
const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
const waiting = { timeoutMs: 120_000, intervalMs: 500 }
const three = ['open/a', 'open/b', 'open/c']
const stages = { manifests: { limits: 'all' }, tokens: { limitsTokens: 'all' } } as const satisfies Record<
  string,
  Limit
>

for (const { series, binDir } of releases.filter((one) => one.series === '1.7' || one === releases.at(-1)))
  describe(`a registry with a rate limit, with containerd ${series}`, {
    skip: 'missing' in programs && programs.missing,
  }, () => {
    let lab: RateLimitLab
    let holder: KubeMachine
    let on: KubeMachine
    let bootConfig: string
    const builds = new Map<string, string>()

    /** Runs a pod, and expects the held build of its last image. */
    async function backOffsOf(test: TestContext, pod: LabPod): Promise<number> {
      const { build, backOffs, seconds, remove } = await lab.run(pod)
      test.diagnostic(`${pod.repositories} in ${pod.namespace ?? 'default'}: ${seconds.toFixed(1)} s`)
      assert.equal(build, builds.get(pod.repositories.at(-1) ?? ''))
      await remove()
      return backOffs
    }

    async function isRefused(options: LabPod): Promise<void> {
      const pod = await lab.create(options)
      await eventually(async () => (await pod.build()) ?? (await pod.backOffs()) >= 2, waiting)
      assert.equal(await pod.build(), undefined)
      await pod.remove()
    }

    before(async () => {
      if ('missing' in programs) return
      lab = await openRateLimitLab(programs, binDir)
      ;[holder, on] = lab.cluster.machines as [KubeMachine, KubeMachine]
      for (const repository of [...three, 'open/moving', 'private/app'])
        builds.set(repository, await lab.push(repository))
      await lab.run({ on: holder, repositories: [...three, 'open/moving'] })
      for (const namespace of ['manifests', 'tokens', 'owner-manifests', 'owner-tokens', 'revoked', 'guest'])
        await lab.provide(namespace)
      for (const namespace of ['owner-manifests', 'owner-tokens', 'revoked'])
        await lab.run({ on: holder, namespace, repositories: ['private/app'], pullSecrets: ['valid'] })
      await lab.provide('revoked', { valid: secrets.expired })
      bootConfig = await lab.shell(`kubectl starling boot-config --address ${holder.address}`)
      await lab.untilHeld(on, [...builds.values()])
    })
    after(() => lab?.[Symbol.asyncDispose]())

    for (const [stage, limit] of Object.entries(stages))
      describe(`for all ${stage}`, () => {
        before(() => lab.limit(limit))

        it('only the first pod without pull secrets waits, for at most one back-off', async (test) => {
          // It does not wait if the previous stage has limited such a pod within the last minute.
          const first = await backOffsOf(test, { on, repositories: three })
          assert.ok(first === 1 || (first === 0 && stage === 'tokens'), String(first))
          for (const repositories of [three, Array(3).fill('open/a')])
            assert.equal(await backOffsOf(test, { on, repositories }), 0)
        })

        it('only the first container of a set of secrets waits, for one back-off', async (test) => {
          const pod = {
            on,
            namespace: stage,
            repositories: three,
            pullSecrets: ['foreign', 'valid'],
          } as const
          assert.deepEqual([await backOffsOf(test, pod), await backOffsOf(test, pod)], [1, 0])
        })

        // From 2.1, a pod's status does not show the response of a token service.
        const isHidden = stage === 'tokens' && series !== '1.7'
        const outcome = isHidden
          ? 'fails as without a mirror'
          : 'starts after one back-off, only in a namespace that has run it'
        it(`a private image ${outcome}`, async (test) => {
          const pod = { on, repositories: Array(2).fill('private/app'), pullSecrets: ['valid'] } as const
          const owner = { ...pod, namespace: `owner-${stage}` }
          if (isHidden) await isRefused(owner)
          else assert.deepEqual([await backOffsOf(test, owner), await backOffsOf(test, owner)], [1, 0])
          await isRefused({ ...pod, namespace: 'guest' })
        })

        it('a pull through CRI succeeds', () => on.pull(lab.imageOf('open/b')).then(assert.ok))

        it("a new node gets Starling's image and a public one through its boot entry", async (test) => {
          const node = await lab.addNode(bootConfig)
          await backOffsOf(test, { on: node, repositories: ['open/c'] })
          const selector = `--field-selector=spec.nodeName=${node.name}`
          const { kubectl } = lab.cluster.control
          await eventually(
            async () => /Running/.test(await kubectl('get', 'pods', '-n', 'starling', selector)),
            waiting,
          )
        })
      })

    it('a revoked secret is refused while only anonymous clients are limited', async () => {
      for (const limit of [{ limitsTokens: 'anonymous' }, { limits: 'anonymous' }] as const) {
        lab.limit(limit)
        await isRefused({
          on: holder,
          namespace: 'revoked',
          repositories: ['private/app'],
          pullSecrets: ['valid'],
        })
      }
    })

    it('a revoked secret is refused as soon as a limit has ended', async (test) => {
      const pod = {
        on,
        namespace: 'owner-manifests',
        repositories: ['private/app'],
        pullSecrets: ['valid'],
      } as const
      lab.limit({ limits: 'all' })
      await backOffsOf(test, pod)
      await lab.provide(pod.namespace, { valid: secrets.expired })
      lab.limit()
      await isRefused(pod)
    })

    it('a private image starts without a back-off if a limit turns into an outage', async (test) => {
      lab.limit({ limits: 'all' })
      for (const node of [holder, on]) await backOffsOf(test, { on: node, repositories: ['open/a'] })
      lab.limit({ failsAt: 'challenge' })
      const pod = {
        on,
        namespace: 'owner-tokens',
        repositories: ['private/app'],
        pullSecrets: ['valid'],
      } as const
      assert.equal(await backOffsOf(test, pod), 0)
    })

    it("a later pod gets the registry's build as soon as its last secret works again", async (test) => {
      const pod = {
        on,
        namespace: 'manifests',
        repositories: ['open/moving'],
        pullSecrets: ['foreign', 'valid'],
      } as const
      for (const limit of [{}, { limits: ['anonymous', 'foreign'] }] as const) {
        lab.limit({ limits: 'all' })
        await backOffsOf(test, pod)
        lab.limit(limit)
        builds.set('open/moving', await lab.push('open/moving', JSON.stringify(limit)))
        assert.equal(await backOffsOf(test, pod), 0)
      }
    })

    it("a pod whose later secret still works gets the registry's build", async (test) => {
      lab.limit({ limits: ['anonymous', 'foreign'] })
      builds.set('open/moving', await lab.push('open/moving', 'new'))
      const pod = { on, namespace: 'guest', repositories: ['open/moving'] }
      assert.equal(await backOffsOf(test, { ...pod, pullSecrets: ['foreign', 'valid'] }), 0)
    })

    it('a running pod with secrets delays neither a pod without secrets nor a pull through CRI', async (test) => {
      const pod = { on, repositories: ['open/b'] }
      lab.limit()
      await lab.provide('running')
      const { remove } = await lab.run({ ...pod, namespace: 'running', pullSecrets: ['foreign', 'valid'] })
      lab.limit({ limits: 'all' })
      // The first pod without secrets waits, unless the node has had such a limited pull within the last minute.
      assert.ok((await backOffsOf(test, pod)) <= 1)
      assert.equal(await backOffsOf(test, pod), 0)
      assert.ok(await on.pull(lab.imageOf('open/b')))
      await remove()
    })

    it('a pod that fails its liveness probe tries its later secret, although a pod without secrets waits', async () => {
      const pod = { on, repositories: ['open/moving'] }
      lab.limit({ limits: ['anonymous', 'foreign'] })
      await lab.provide('restarting')
      const restarting = await lab.create({
        ...pod,
        namespace: 'restarting',
        pullSecrets: ['foreign', 'valid'],
        livesForS: 10,
      })
      await eventually(restarting.build, waiting)
      const build = await lab.push('open/moving', 'after the start')
      const stuck = await lab.create({ on, repositories: ['open/a', 'open/moving'], isStuck: true })
      await eventually(async () => (await restarting.restarts()) > 0, waiting)
      assert.deepEqual([await restarting.build(), await restarting.backOffs()], [build, 0])
      await Promise.all([restarting.remove(), stuck.remove()])
    })
  })
