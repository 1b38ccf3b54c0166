import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { importImage, sleepingImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { secrets } from './login-registry.ts'
import { type LabPod, openRateLimitLab, type RateLimitLab } from './rate-limit-lab.ts'

const programs = await findKubernetes()
const newest = (await containerdReleases()).findLast(({ skip }) => skip === false)
const waiting = { timeoutMs: 120_000, intervalMs: 500 }

describe('the rules of admission with real kubelets', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let lab: RateLimitLab
  let holder: KubeMachine
  let other: KubeMachine
  before(async () => {
    if ('missing' in programs) return
    lab = await openRateLimitLab(programs, newest?.binDir)
    ;[holder, other] = lab.cluster.machines as [KubeMachine, KubeMachine]
    await lab.provide('guest')
  })
  after(() => lab?.[Symbol.asyncDispose]())

  /** Each namespace has a private repository of its name. */
  const podOf = (namespace: string, on: KubeMachine, tag = '1'): LabPod => ({
    on,
    namespace,
    repositories: [`private/${namespace}:${tag}`],
    pullSecrets: ['valid'],
  })

  /** Starts a namespace's private image on the holder, and returns the build. */
  async function deploy(namespace: string, tag = '1'): Promise<string> {
    await lab.provide(namespace)
    const build = await lab.push(`private/${namespace}:${tag}`)
    await lab.run(podOf(namespace, holder, tag))
    await lab.untilHeld(other, [build])
    return build
  }

  /** The pod fails at its first attempt and at its retry, and is then deleted. */
  async function assertRefused(options: LabPod): Promise<void> {
    const pod = await lab.create(options)
    await eventually(async () => (await pod.build()) ?? (await pod.backOffs()) >= 2, waiting)
    assert.equal(await pod.build(), undefined)
    await pod.remove()
  }

  /** `status` and `images` promise the build for an outage, in which it then starts on every node, and only in its namespace. */
  async function assertPromiseKept(namespace: string, build: string): Promise<void> {
    await eventually(async () => {
      const { outage }: { outage: OutageReadiness } = JSON.parse(
        await lab.shell('kubectl starling status --output json'),
      )
      assert.partialDeepStrictEqual(outage, { ready: outage.inUse, unknown: 0 })
      return outage.ready > 0
    }, waiting)
    const images: ImageView[] = JSON.parse(await lab.shell('kubectl starling images --output json'))
    assert.partialDeepStrictEqual(
      images.find(({ digest }) => digest === build),
      { inUse: true, withoutRegistry: { pullable: true, reason: 'namespaces' } },
    )
    using outage = new DisposableStack()
    outage.defer(() => lab.limit())
    lab.limit({ failsAt: 'challenge' })
    for (const on of [other, holder])
      assert.partialDeepStrictEqual(await lab.run(podOf(namespace, on)), { build, backOffs: 0 })
    await assertRefused({ ...podOf(namespace, other), namespace: 'guest' })
  }

  it('a namespace starts its private image in an outage, as promised, after a pod has named a deleted tag', async () => {
    const build = await deploy('deleted')
    await deploy('deleted', 'old')
    lab.registry.deleteTag('private/deleted', 'old')
    await assertRefused(podOf('deleted', other, 'old'))
    await assertPromiseKept('deleted', build)
  })

  it('a namespace starts its private image in an outage, as promised, after a rotated secret and a refusal of every client', async () => {
    const build = await deploy('rotated')
    await lab.provide('rotated', { valid: secrets.expired })
    await assertRefused(podOf('rotated', other))
    await lab.provide('rotated')
    const { rules } = lab.registry
    const usual = rules.get('private/rotated') ?? assert.fail()
    rules.set('private/rotated', { ...usual, admits: 'none' })
    await assertRefused(podOf('rotated', other))
    rules.set('private/rotated', usual)
    await assertPromiseKept('rotated', build)
  })

  it('a pod with the policy Always gets the new build after a rate limit that lasts for one pull', async () => {
    const repositories = ['open/web:latest']
    const old = await lab.push('open/web:latest')
    await lab.run({ on: holder, repositories })
    await lab.untilHeld(other, [old])
    const next = await lab.push('open/web:latest', 'next')
    lab.limit({ limits: 'all' })
    const pod = await lab.create({ on: other, repositories })
    await eventually(async () => (await pod.build()) ?? (await pod.backOffs()) > 0, waiting)
    lab.limit()
    assert.equal(await eventually(pod.build, waiting), next)
  })

  // The registry does not return.
  it('another node gets the next version of a private image from an import in an air gap', async () => {
    await deploy('gap')
    lab.registry[Symbol.dispose]()
    const next = await sleepingImage('the next version')
    await importImage([holder], lab.imageOf('private/gap:2'), next)
    await lab.untilHeld(other, [next.root.digest])
    assert.partialDeepStrictEqual(await lab.run(podOf('gap', other, '2')), {
      build: next.root.digest,
      backOffs: 0,
    })
  })
})
