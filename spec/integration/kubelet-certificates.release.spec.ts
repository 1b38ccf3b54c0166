import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { KeyPair } from '../../lib/base/core/credentials.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { type ProblemCode, problemCatalog } from '../../lib/base/core/problems.ts'
import type { ForeignTerms } from '../cluster/trust/foreign-pki.ts'
import { k3sFilesIn, makeK3sPki } from '../cluster/trust/kubelet-pki.ts'
import { editConfig } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { fetchRegistry } from '../support/cluster/registry-client.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { hasProblem, problemText } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { type Lab, madeUp, skipLab, startLab } from './containerd-lab.ts'

const pki = await makeK3sPki()
const waits = { timeoutMs: 30_000, intervalMs: 50 }
const healthPort = 5003

describe('nodes with the kubelet certificates of K3s', { skip: skipLab }, () => {
  let lab: Lab
  let holder: ClusterNode
  let puller: ClusterNode
  let serial = 0

  const agentDir = (node: ClusterNode) => join(node.dir, 'agent')
  const reports = async (node: ClusterNode, code: ProblemCode, ...values: string[]) =>
    hasProblem(await node.ops<StatusView>('status'), code, ...values)
  const readiness = async (node: ClusterNode) =>
    (await fetch(`http://${node.address}:${healthPort}/readyz`)).status
  const starling = async (node: ClusterNode, command: string) => {
    const words = [starlingBin, command, '--config', node.configFile, '--output', 'json']
    return JSON.parse((await runToEnd(process.execPath, words)).stdout)
  }

  /** Writes new certificates, and returns a function that waits until the node serves with them. */
  async function issue(
    node: ClusterNode,
    terms: Partial<ForeignTerms> = {},
    issuer = pki,
  ): Promise<() => Promise<unknown>> {
    // The expiry time identifies the certificate.
    serial += 1
    const notAfterMs = Math.floor(Date.now() / 1000 + 365 * 86_400 + serial) * 1000
    const serving = await issuer.serving(node.name, {
      ips: ['127.0.0.1', node.address],
      notAfterMs,
      ...terms,
    })
    await issuer.write(agentDir(node), serving, await issuer.client(node.name))
    const isServed = async () =>
      (await node.metric('starling_certificate_expiry_timestamp_seconds', '"serving"')) === notAfterMs / 1000
    return () => eventually(isServed, { ...waits, what: `${node.name} has the new certificate` })
  }

  /** Pulls, through CRI, a new image that only the other node has. */
  async function pullFromPeer(index = 1): Promise<void> {
    serial += 1
    const name = `${madeUp}/team/app:${serial}`
    await lab.import(1 - index, name, await buildImage({ seed: name, layers: [{ sizeBytes: 50_000 }] }))
    await waitHolders([lab.node(index).starling], name, [lab.node(1 - index).starling], waits.timeoutMs)
    using cri = openCri(lab.node(index).containerd.socket)
    await cri.pull(name)
  }

  async function statusFor({ certPem: cert, keyPem: key }: KeyPair): Promise<number> {
    return (await fetchRegistry(new URL('/v2/', holder.registryUrl), { ca: pki.serverCa.certPem, cert, key }))
      .status
  }

  async function launchNodes(prepare?: (node: ClusterNode) => Promise<unknown>): Promise<void> {
    lab = await startLab({ nodes: 2, started: 0, cri: true })
    ;[holder, puller] = [lab.node(0).starling, lab.node(1).starling]
    for (const node of [holder, puller]) {
      const trust = { kubelet: k3sFilesIn(agentDir(node)) }
      const health = { listen: `${node.address}:${healthPort}` }
      await editConfig(node, (config) => ({ ...config, trust, health, manageHosts: true }))
      await prepare?.(node)
      node.launch()
    }
  }

  before(() => launchNodes())
  after(() => lab?.[Symbol.asyncDispose]())

  it('wait for their certificates, and share images although old versions give them one key', async () => {
    for (const node of [holder, puller])
      await eventually(() => node.logs().some(({ level }) => level === 'warn'), waits)
    const { keyPem } = await pki.serving('any')
    for (const node of [holder, puller]) await issue(node, { keyPem })
    await lab.cluster.waitWhole([0, 1])
    await eventually(async () => (await readiness(puller)) === 200, waits)
    await pullFromPeer()
    assert.ok(await reports(holder, 'KUBELET_KEY_SHARED', puller.name))
  })

  it('renew their certificates while pulls continue', async () => {
    const pids = [holder.pid, puller.pid]
    let isDone = false
    const renewals = await Promise.all([issue(holder), issue(puller)])
    const renewed = Promise.all(renewals.map((isServed) => isServed())).finally(() => (isDone = true))
    while (!isDone) await pullFromPeer()
    await renewed
    await pullFromPeer()
    await eventually(async () => !(await reports(holder, 'KUBELET_KEY_SHARED')), waits)
    assert.deepEqual([holder.pid, puller.pid], pids)
  })

  it('keep the last valid certificates while the files do not match, and report it', async () => {
    const { clientKey } = k3sFilesIn(agentDir(puller))
    const good = await readFile(clientKey)
    await writeFile(clientKey, (await pki.client('other')).keyPem)
    await eventually(() => reports(puller, 'CERTIFICATE_RENEWAL_FAILED', clientKey), waits)
    await pullFromPeer()
    await writeFile(clientKey, good)
  })

  it('share in both directions while only one node has the CAs of a cross-signed rotation', async () => {
    await (await issue(puller, {}, await pki.rotated()))()
    for (const index of [1, 0, 1, 0]) await pullFromPeer(index)
    // Concurrent pulls open further connections, which may resume a TLS session.
    await Promise.all([1, 1, 1, 1].map(pullFromPeer))
    for (const node of [holder, puller]) assert.equal(await readiness(node), 200)
  })

  it('refuse every other certificate of the CA, even after trust.kubelet is removed from the file', async () => {
    const others = [
      await pki.client('', { name: 'system:kube-proxy' }),
      await pki.client('', { name: 'system:admin', organization: 'system:masters' }),
      await pki.client(puller.name, { organization: 'developers' }),
    ]
    const statuses = async () => Promise.all([await pki.client('node-9'), ...others].map(statusFor))
    assert.deepEqual(await statuses(), [200, 403, 403, 403])
    await editConfig(holder, (config) => ({ ...config, trust: { authority: '/etc/starling-authority' } }))
    await eventually(() => reports(holder, 'RESTART_REQUIRED', 'trustKubelet'), waits)
    assert.deepEqual(await statuses(), [200, 403, 403, 403])
  })

  it('report a certificate that containerd rejects in readiness, status and check', async () => {
    await (await issue(puller, { ips: ['192.0.2.1'] }))()
    const isRejected = (error: unknown) => {
      assert.match(String(error), /x509/)
      return true
    }
    await repeatUntil(() => pullFromPeer().then(() => false, isRejected), waits)
    assert.equal(await readiness(puller), 503)
    assert.ok(await reports(puller, 'CERTIFICATE_INVALID', '192.0.2.1'))
    // The log of an unready pod has the reason and the fix.
    const logged = (msg: string) =>
      puller.logs().find((line) => line.msg === msg && line.code === 'CERTIFICATE_INVALID')
    const { problem, fix } = await eventually(() => logged('problem detected'), waits)
    assert.deepEqual(
      [String(problem).includes('192.0.2.1'), fix],
      [true, problemCatalog.CERTIFICATE_INVALID.fix],
    )
    const lines: CheckLine[] = await starling(puller, 'check')
    const found = lines.filter(({ what }) => what === 'certificates').map(({ code, cost }) => [code, cost])
    assert.deepEqual(found, [['CERTIFICATE_INVALID', 'passed-by']])
    await (await issue(puller))()
    assert.equal(await readiness(puller), 200)
  })

  it('report a rejected configuration in a metric, and in starling status', async () => {
    assert.equal(await puller.metric('starling_config_rejected'), 0)
    await editConfig(puller, (config) => ({ ...config, private: 'Auto' }))
    await eventually(async () => (await puller.metric('starling_config_rejected')) === 1, waits)
    const status: StatusView = await starling(puller, 'status')
    assert.match(problemText(status, 'CONFIG_REJECTED'), /config\.yaml:\d+:\d+: private/)
  })

  it('start and share with an intermediate CA as the only anchor, and refuse its siblings and its root', async () => {
    const [own, sibling] = [await pki.subordinate(), await pki.subordinate()]
    await lab[Symbol.asyncDispose]()
    await launchNodes((node) => issue(node, {}, own))
    await lab.cluster.waitWhole([0, 1])
    await eventually(async () => (await readiness(puller)) === 200, waits)
    await pullFromPeer()
    const lines: CheckLine[] = await starling(puller, 'check')
    assert.deepEqual(
      lines.filter(({ verdict }) => verdict === 'wrong'),
      [],
    )
    assert.equal(await statusFor(await own.client('node-9')), 200)
    assert.equal(await statusFor(await own.client('', { name: 'system:kube-proxy' })), 403)
    for (const other of [sibling, pki]) await assert.rejects(statusFor(await other.client('node-9')))
  })
})
