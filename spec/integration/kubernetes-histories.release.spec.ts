import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { RehearsalReport } from '../../lib/tools/cli/plugin/rehearse/plan/report.ts'
import { eventually } from '../support/eventually.ts'
import { starlingOn } from '../support/kube/chart.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failed, type OutageLab, openOutageLab, waiting } from './kubernetes/outage-lab.ts'
import { secrets } from './login-registry.ts'
import type { LabPod } from './rate-limit-lab.ts'

const programs = await findKubernetes()

describe('an outage after a history of builds or namespaces, with real kubelets', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let lab: OutageLab
  before(async () => {
    if (!('missing' in programs)) lab = await openOutageLab(programs)
  })
  after(() => lab?.[Symbol.asyncDispose]())

  /** Each namespace has a private repository of its name. */
  const podOf = (namespace: string, on: KubeMachine, more?: Partial<LabPod>): LabPod => ({
    on,
    namespace,
    repositories: [`private/${namespace}`],
    pullSecrets: ['valid'],
    ...more,
  })

  /** Pushes a build, and starts it in a pod that stays. */
  async function deploy(namespace: string, on: KubeMachine, seed = ''): Promise<string> {
    const build = await lab.push(`private/${namespace}`, seed)
    assert.partialDeepStrictEqual(await lab.run(podOf(namespace, on)), { build, backOffs: 0 })
    await lab.untilHeld(on === lab.first ? lab.second : lab.first, [build])
    return build
  }

  /** The outcomes on the two nodes with Starling, and on the one without it. */
  const outcomesOf = (namespace: string, pulls?: number) =>
    Promise.all([lab.first, lab.second, lab.control].map((on) => lab.outcomeOf(podOf(namespace, on), pulls)))

  /** Creates a workload without a replica, and returns the function that rehearses it. */
  async function rehearsalOf(namespace: string, on: KubeMachine) {
    const labels = { app: 'idle' }
    const container = { name: 'app', image: lab.imageOf(`private/${namespace}`), imagePullPolicy: 'Always' }
    const pod = { nodeName: on.name, imagePullSecrets: [{ name: 'valid' }], containers: [container] }
    const spec = {
      replicas: 0,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: pod },
    }
    const metadata = { name: 'idle', namespace }
    await lab.cluster.control.apply(
      JSON.stringify({ apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec }),
    )
    return async () => {
      const report: RehearsalReport = JSON.parse(
        await lab.shell('kubectl starling rehearse --output json || true'),
      )
      return report.workloads.find(({ name }) => name === metadata.name)?.outcome
    }
  }

  it('both nodes start the build to which a tag has returned, although only a node that had it has pulled it again', async () => {
    await lab.provide('rollback')
    const good = await deploy('rollback', lab.first, 'good')
    await deploy('rollback', lab.second, 'bad')
    assert.equal(await deploy('rollback', lab.first, 'good'), good)
    const explain = () =>
      starlingOn<ExplainView>(lab.cluster, lab.second, 'explain', lab.imageOf('private/rollback'))
    await eventually(async () => (await explain()).digest === good, { ...waiting, intervalMs: 3000 })
    await using _outage = await lab.outage('responds 503')
    assert.deepEqual(await outcomesOf('rollback'), [good, good, failed])
  })

  for (const isDeclared of [false, true])
    it(`a node that has pulled a newer build without running it starts the older one${isDeclared ? ' in a declared outage' : ''}`, async () => {
      const namespace = isDeclared ? 'unused-declared' : 'unused'
      await lab.provide(namespace)
      const old = await deploy(namespace, lab.first)
      const unused = await lab.push(`private/${namespace}`, 'next')
      // The kubelet pulls the image before it notices that it cannot create the container.
      const container = { envFrom: [{ configMapRef: { name: 'absent' } }] }
      const broken = await lab.create(podOf(namespace, lab.second, { container }))
      await eventually(async () => (await broken.waitingReason()) === 'CreateContainerConfigError', waiting)
      await broken.remove()
      assert.ok((await lab.second.type('ctr', '-n', 'k8s.io', 'images', 'ls')).includes(unused))
      await using _outage = await lab.outage('refuses connections')
      await using _declaration = isDeclared ? await lab.declare() : undefined
      assert.deepEqual(await outcomesOf(namespace, 2), [old, old, failed])
    })

  describe('after a namespace has been deleted and created again', () => {
    const builds = { tenant: '', returned: '' }
    const names = ['tenant', 'returned'] as const
    before(async () => {
      await Promise.all(
        names.map(async (namespace) => {
          await lab.provide(namespace)
          builds[namespace] = await deploy(namespace, lab.first)
        }),
      )
      await lab.cluster.control.kubectl('delete', 'namespace', ...names)
    })

    it('another tenant with a secret of the same name gets no image, even if the outage is declared', async () => {
      await lab.provide('tenant', { valid: secrets.foreign })
      const nowhere = [failed, failed, failed]
      assert.deepEqual(await outcomesOf('tenant'), nowhere, 'while the registry works')
      await using _outage = await lab.outage('responds 503')
      assert.deepEqual(await outcomesOf('tenant', 2), nowhere)
      await using _declaration = await lab.declare()
      assert.deepEqual(await outcomesOf('tenant', 2), nowhere, 'after the declaration')
    })

    it('the namespace starts its image once it has run it again, seconds after its creation', async () => {
      const { returned } = builds
      await lab.provide('returned')
      // `images` also counts the record of the earlier namespace, so only a rehearsal shows that the new record has arrived.
      const rehearse = await rehearsalOf('returned', lab.second)
      assert.equal(await rehearse(), 'fails')
      assert.equal(await lab.outcomeOf(podOf('returned', lab.first)), returned)
      await eventually(async () => (await rehearse()) === 'starts', waiting)
      await using _outage = await lab.outage('responds 503')
      assert.deepEqual(await outcomesOf('returned'), [returned, returned, failed])
    })
  })

  it('a new namespace starts its image after one short pod, seconds after its creation', async () => {
    const build = await lab.push('private/young')
    await lab.provide('young')
    assert.equal(await lab.outcomeOf(podOf('young', lab.first)), build)
    await lab.untilHeld(lab.second, [build])
    await using _outage = await lab.outage('refuses connections')
    assert.deepEqual(await outcomesOf('young'), [build, build, failed])
  })
})
