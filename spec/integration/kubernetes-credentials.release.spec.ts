import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { starlingOn } from '../support/kube/chart.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { withProvider } from './kubernetes/credential-provider.ts'
import { type Fault, failed, type OutageLab, openOutageLab, waiting } from './kubernetes/outage-lab.ts'
import { secrets } from './login-registry.ts'
import { host, type LabPod } from './rate-limit-lab.ts'

const programs = await findKubernetes()
const revokedLogin = { username: 'former-user', password: 'a-revoked-password' }

/** The pull secrets that each workload names. It has a namespace and a private repository of its name. */
const workloads = {
  valid: ['valid'],
  revoked: ['valid'],
  several: ['absent', 'expired', 'valid'],
  // The kubelet's credential provider has the login for these two.
  'provided-named': ['absent'],
  'provided-plain': [],
  // These lose their Secret once they have run.
  'lost-503': ['valid'],
  'lost-refused': ['valid'],
  'lost-dropped': ['valid'],
  'lost-declared': ['valid'],
}
type Workload = keyof typeof workloads
const names = Object.keys(workloads) as Workload[]
const covered = names.filter((name) => !name.startsWith('lost'))
const repositoryOf = (name: Workload) => `private/${name.replace('provided-', 'provided/')}`

describe("a pod's credentials in an outage, with real kubelets", {
  skip: 'missing' in programs && programs.missing,
}, () => {
  const undo = new AsyncDisposableStack()
  let lab: OutageLab
  const builds = new Map<Workload, string>()

  const podOf = (name: Workload, on: KubeMachine): LabPod => ({
    on,
    namespace: name,
    repositories: [repositoryOf(name)],
    pullSecrets: workloads[name],
  })

  /** A pod of another namespace, without secrets, which accepts an image that is already on its node. */
  const guestOf = (name: Workload, on: KubeMachine): LabPod => ({
    on,
    namespace: 'guest',
    repositories: [repositoryOf(name)],
    container: { imagePullPolicy: 'IfNotPresent' },
  })

  before(async () => {
    if ('missing' in programs) return
    const dir = undo.use(await tempFolder('provider')).path
    const kubelet = await withProvider(programs.kubelet, dir, `${host}/private/provided`)
    lab = undo.use(await openOutageLab({ ...programs, kubelet }))
    await lab.provide('guest', {})
    for (const name of names) {
      await lab.provide(name)
      builds.set(name, await lab.push(repositoryOf(name)))
    }
    const outcomes = await Promise.all(names.map((name) => lab.outcomeOf(podOf(name, lab.first))))
    assert.deepEqual(outcomes, [...builds.values()])
    await lab.untilHeld(lab.second, outcomes)
    await lab.provide('revoked', { valid: revokedLogin })
    for (const name of names.filter((one) => !covered.includes(one)))
      await lab.cluster.control.kubectl('delete', 'secret', 'valid', '--namespace', name)
  })
  after(() => undo.disposeAsync())

  /** Every workload with credentials starts at its first pull, so that none waits for a back-off. */
  async function assertCovered(on: KubeMachine): Promise<void> {
    const outcomes = covered.map(async (name) => [name, await lab.outcomeOf(podOf(name, on))])
    assert.deepEqual(
      await Promise.all(outcomes),
      covered.map((name) => [name, builds.get(name)]),
    )
  }

  const cases: readonly (readonly [Fault, Workload])[] = [
    ['responds 503', 'lost-503'],
    ['refuses connections', 'lost-refused'],
    ['drops packets', 'lost-dropped'],
  ]
  for (const [fault, lost] of cases) {
    // A pull that fails then takes over a minute, so only one does.
    const isSlow = fault === 'drops packets'

    it(`a pod starts with a valid or revoked secret, or with the node's credentials, if the registry ${fault}`, async () => {
      await using _outage = await lab.outage(fault)
      const [onControl] = await Promise.all([
        lab.outcomeOf(podOf('valid', lab.control)),
        assertCovered(lab.second),
      ])
      assert.equal(onControl, failed)
    })

    it(`a pod whose Secret is missing opens its image to no other namespace if the registry ${fault}`, async () => {
      // The first node has the image already, and the second one would get it from its kept copy.
      const onEveryNode = (pod: typeof podOf, count = 1) =>
        Promise.all(lab.cluster.machines.map((on) => lab.outcomeOf(pod(lost, on), count)))
      await using outage = new AsyncDisposableStack()
      outage.use(await lab.outage(fault))
      const outcomes = {
        owner: await onEveryNode(podOf, isSlow ? 1 : 2),
        ...(!isSlow && { guest: await onEveryNode(guestOf) }),
        guestAfterRecovery: await outage.disposeAsync().then(() => onEveryNode(guestOf)),
      }
      const nowhere = Object.keys(outcomes).map((pod) => [pod, [failed, failed, failed]])
      assert.deepEqual(outcomes, Object.fromEntries(nowhere))
    })
  }

  it('status names the missing Secret, and the pod starts once the Secret exists', async () => {
    await using _outage = await lab.outage('responds 503')
    const pod = await lab.create(podOf('lost-503', lab.second))
    await eventually(async () => (await pod.build()) ?? (await pod.backOffs()) > 0, waiting)
    assert.equal(await pod.build(), undefined)
    await eventually(
      async () => {
        const { problemDetails } = await starlingOn<StatusView>(lab.cluster, lab.second, 'status')
        assert.match(JSON.stringify(problemDetails), /lost-503\/valid/)
        return true
      },
      { timeoutMs: 60_000, intervalMs: 2000 },
    )
    await lab.provide('lost-503')
    assert.equal(await eventually(pod.build, waiting), builds.get('lost-503'))
  })

  it('a pod whose Secret is missing starts in a declared outage', async () => {
    await using _outage = await lab.outage('responds 503')
    await using _declaration = await lab.declare()
    assert.equal(await lab.outcomeOf(podOf('lost-declared', lab.second), 2), builds.get('lost-declared'))
  })

  it('Starling has neither logged nor stored a password', async () => {
    const passwords = [secrets.valid, revokedLogin].flatMap(({ username, password }) => [
      password,
      JSON.stringify(password).slice(1, -1),
      encodeURIComponent(password),
      btoa(`${username}:${password}`),
    ])
    const search = (node: KubeMachine, texts: readonly string[]) =>
      node.run('grep', ['-rlF', '--file=-', '/var/log/pods', '/var/lib/starling'], texts.join('\n'))
    assert.match(
      (await search(lab.second, [repositoryOf('revoked')])).stdout,
      /^\/var\/log\/pods\/starling_/m,
    )
    for (const node of [lab.first, lab.second])
      assert.partialDeepStrictEqual(await search(node, passwords), { code: 1, stdout: '' })
  })
})
