import assert from 'node:assert/strict'
import { before, it } from 'node:test'
import type { CheckLine } from '../../../lib/base/core/check-line.ts'
import type { KeyPair } from '../../../lib/base/core/credentials.ts'
import type { StatusView } from '../../../lib/base/core/ops-view.ts'
import { clientAuthUsage } from '../../../lib/cluster/trust/certificate-chain.ts'
import { makeForeignCertificate } from '../../cluster/trust/foreign-pki.ts'
import { fetchRegistry } from '../../support/cluster/registry-client.ts'
import { eventually } from '../../support/eventually.ts'
import {
  allShare,
  inStarling,
  installChart,
  starlingOn,
  starlingPodOn,
  whilePulling,
} from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { importImage, sleepingImage } from '../../support/kube/images.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'

const pki = '/var/lib/kubelet/pki'
/** Only the first node has this image. */
const peerImage = 'images.test/team/kubelet:1'
const waiting = { timeoutMs: 90_000, intervalMs: 300 }

/** Tests that switch the running release to certificates that real kubelets request and renew. */
export function kubeletModeTests(getCluster: () => KubeCluster, registryImage: string): void {
  const kubectl = (...args: readonly string[]) => getCluster().control.kubectl(...args)
  const machines = () => getCluster().machines as [KubeMachine, KubeMachine]
  const copyOn = (node: KubeMachine) =>
    node.type('cat', '/var/lib/starling/issued/serving.crt', '/var/lib/starling/issued/client.crt')
  const certificatesOn = (node: KubeMachine) =>
    node.type(
      'sed',
      '-n',
      '/BEGIN CERT/,/END CERT/p',
      `${pki}/kubelet-server-current.pem`,
      `${pki}/kubelet-client-current.pem`,
    )

  /** Restarts the kubelets without certificates, and approves their requests. */
  async function requestCertificates(): Promise<void> {
    for (const node of machines()) {
      await node.type('sh', '-c', `rm -f ${pki}/kubelet-*.pem`)
      await node.restart('kubelet')
    }
    const areIssued = async () => {
      const requests = (await kubectl('get', 'csr', '-o', 'name')).trim().split('\n')
      await kubectl('certificate', 'approve', ...requests)
      return Promise.all(machines().map(certificatesOn))
    }
    await eventually(areIssued, { ...waiting, what: 'the kubelets have certificates' })
    for (const node of machines()) {
      const pod = await starlingPodOn(getCluster(), node)
      const runs = async () => (await kubectl('exec', ...inStarling, pod, '--', 'sh', '-c', ':')) === ''
      await eventually(runs, { ...waiting, what: `the kubelet of ${node.name} responds` })
    }
  }

  before(async () => {
    const setUp = `mkdir /etc/kubernetes/pki && cd /etc/kubernetes && cat >pki/ca.crt && echo secret >pki/ca.key &&
      printf 'serverTLSBootstrap: true\\nrotateCertificates: true\\n' >>kubelet.yaml`
    for (const node of machines())
      assert.equal((await node.run('sh', ['-c', setUp], getCluster().control.ca.certPem)).code, 0)
    await requestCertificates()
    await importImage([machines()[0]], peerImage, await sleepingImage('kubelet', 1_000_000))
  })

  it('switches a running cluster without a failed pull, and leaves no CA key on a node', async () => {
    const cluster = getCluster()
    const [, second] = machines()
    const { peerId } = await starlingOn<StatusView>(cluster, second, 'status')
    await whilePulling(second, registryImage, async () => {
      const notes = await installChart(cluster, '--set', 'trust.certificates=kubelet')
      await kubectl('rollout', 'status', ...inStarling, 'daemonset/starling', '--timeout=110s')
      await allShare(cluster)
      await kubectl(...(/kubectl (delete secret .* starling-authority)\n/.exec(notes)?.[1] ?? '').split(' '))
    })
    const { data } = JSON.parse(await kubectl('get', 'secret', 'starling-psk', ...inStarling, '-o', 'json'))
    assert.deepEqual(Object.keys(data), ['psk'])
    const list = 'echo /etc/kubernetes/pki/* /etc/starling-authority/*'
    const seen = await kubectl(
      'exec',
      ...inStarling,
      await starlingPodOn(cluster, second),
      '--',
      'sh',
      '-c',
      list,
    )
    assert.equal(seen, '/etc/kubernetes/pki/ca.crt /etc/starling-authority/psk\n')
    assert.equal(await copyOn(second), await certificatesOn(second))
    assert.equal((await starlingOn<StatusView>(cluster, second, 'status')).peerId, peerId)
    const lines = await starlingOn<CheckLine[]>(cluster, second, 'check')
    assert.deepEqual(
      lines.filter(({ verdict }) => verdict === 'wrong'),
      [],
    )
  })

  it("serves a kubelet's certificate, but not a user's or kube-proxy's", async () => {
    const { ca } = getCluster().control
    const url = new URL(`https://${machines()[0].address}:5002/v2/team/kubelet/manifests/1?ns=images.test`)
    const statusFor = async ({ certPem: cert, keyPem: key }: KeyPair) =>
      (await fetchRegistry(url, { ca: ca.certPem, cert, key })).status
    const own = await machines()[1].type('cat', `${pki}/kubelet-client-current.pem`)
    assert.equal(await statusFor({ certPem: own, keyPem: own }), 200)
    for (const subject of [{ name: 'system:kube-proxy' }, { name: 'admin', organization: 'system:masters' }])
      assert.equal(
        await statusFor(await makeForeignCertificate({ ...subject, issuer: ca, usages: [clientAuthUsage] })),
        403,
      )
  })

  it('follows renewed certificates without a restart, while a peer serves every pull', async () => {
    const restarts = () =>
      kubectl(
        'get',
        'pods',
        ...inStarling,
        '-l',
        'app.kubernetes.io/name=starling',
        '-o=jsonpath={..containerID}',
      ).then((ids) => ids.split(' ').sort().join(' '))
    const [containers, old] = [await restarts(), await copyOn(machines()[0])]
    await whilePulling(machines()[1], peerImage, async () => {
      await requestCertificates()
      for (const node of machines())
        await eventually(async () => (await copyOn(node)) === (await certificatesOn(node)), waiting)
      await allShare(getCluster())
    })
    assert.notEqual(await copyOn(machines()[0]), old)
    await machines()[1].pull(peerImage)
    assert.equal(await restarts(), containers)
  })
}
