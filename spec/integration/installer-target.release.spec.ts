import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { pausedNodeName } from '../../lib/tools/cluster-installer/plan/paused.ts'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { chart, inStarling } from '../support/kube/chart.ts'
import { type ControlPlane, startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { runToEnd } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'

const programs = await findKubernetes()
const skip = ('missing' in programs && programs.missing) || skipWithoutNamespaces()

describe("the installer's choice of a cluster", { skip }, () => {
  const undo = new AsyncDisposableStack()
  const tools = programs as KubePrograms
  let dir: string
  let control: ControlPlane
  let proxyUrl: string
  let token: string
  let requests: string[] = []

  /** Like Rancher, serves clusters only below a path. The cluster `other` has the same objects, with other UIDs. */
  async function startProxy(server: string): Promise<string> {
    const proxy = createServer({ key: control.ca.keyPem, cert: control.ca.certPem }, (incoming, outgoing) => {
      const [, cluster, path] = /^\/k8s\/clusters\/(\w+)(.*)/.exec(incoming.url ?? '') ?? []
      requests.push(`${cluster} ${incoming.method}`)
      if (path === undefined) return void outgoing.writeHead(401).end()
      const headers = { ...incoming.headers, 'accept-encoding': 'identity' }
      const options = { method: incoming.method, headers, rejectUnauthorized: false }
      const forwarded = request(server + path, options, async (response) => {
        outgoing.writeHead(response.statusCode ?? 502, response.headers)
        if (cluster === 'own' || !path.includes('kube-system')) response.pipe(outgoing)
        else outgoing.end((await text(response)).replace(/"uid":"./, '"uid":"x'))
      })
      incoming.pipe(forwarded.on('error', () => outgoing.destroy()))
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    undo.defer(() => proxy.close().closeAllConnections())
    return `https://127.0.0.1:${(proxy.address() as AddressInfo).port}/k8s/clusters`
  }

  const kubeconfig = (cluster: string, user: object) =>
    JSON.stringify({
      clusters: [
        { name: 'default', cluster: { server: `${proxyUrl}/${cluster}`, 'insecure-skip-tls-verify': true } },
      ],
      users: [{ name: 'default', user }],
      contexts: [{ name: 'default', context: { cluster: 'default', user: 'default' } }],
      'current-context': 'default',
    })

  /** Runs the plugin on a K3s server, whose kubectl reads a file that Helm does not know. */
  async function onServer(helm: string, ...args: readonly string[]) {
    const scripts = {
      kubectl: `KUBECONFIG=\${KUBECONFIG:-${dir}/k3s/k3s.yaml} exec ${tools.kubectl}`,
      helm: `exec ${helm}`,
    }
    for (const [name, start] of Object.entries(scripts))
      await writeFile(join(dir, 'bin', name), `#!/bin/sh\necho "$*" >>${dir}/arguments\n${start} "$@"\n`, {
        mode: 0o755,
      })
    const env = {
      PATH: `${dir}/bin:${dirname(process.execPath)}:${process.env.PATH}`,
      HOME: dir,
      TMPDIR: join(dir, 'tmp'),
      HELM_KUBETOKEN: 'of-another-account',
    }
    requests = []
    return runToEnd(join(dirname(await builtBin()), 'kubectl-starling'), args, { env, timeoutMs: 240_000 })
  }
  const releases = () => control.helm('list', '--short', ...inStarling)

  before(async () => {
    dir = undo.use(await tempFolder('target')).path
    const { hostAddress } = undo.use(await namespaceNetwork(1))
    // A hosts file starts the controllers too, which the cleanup DaemonSet of `uninstall` needs.
    await writeFile(join(dir, 'hosts'), '')
    control = undo.use(await startControlPlane(tools, join(dir, 'control'), hostAddress, join(dir, 'hosts')))
    const { clusters, users } = JSON.parse(await readFile(control.kubeconfig, 'utf8'))
    token = users[0].user.token
    proxyUrl = await startProxy(clusters[0].cluster.server)
    for (const name of ['bin', 'k3s', '.kube', 'tmp']) await mkdir(join(dir, name))
    const apiVersion = 'client.authentication.k8s.io/v1'
    const credential = JSON.stringify({ apiVersion, kind: 'ExecCredential', status: { token } })
    await writeFile(join(dir, 'k3s', 'login'), `#!/bin/sh\necho '${credential}'\n`, { mode: 0o700 })
    const exec = { apiVersion, command: './login', interactiveMode: 'Never' }
    await writeFile(join(dir, 'k3s', 'k3s.yaml'), kubeconfig('own', { exec }))
    await writeFile(join(dir, '.kube', 'config'), kubeconfig('other', { token }), { mode: 0o600 })
    const values = ['--set=image.repository=starling,containerd.manageHosts=false,ports.plain=5004']
    await control.helm('install', 'starling', chart, ...inStarling, '--create-namespace', ...values)
  })
  after(() => undo.disposeAsync())

  it('plans through a proxy with a path, and with a credential plugin beside the kubeconfig', async () => {
    const { code, stdout, stderr } = await onServer(tools.helm3, 'install', '--dry-run=client')
    assert.equal(code, 0, stderr)
    assert.ok(stdout.includes(`${proxyUrl}/own`), stdout)
    assert.ok(requests.every((line) => line.startsWith('own ')))
  })

  it('pauses with the role edit and without Helm', async () => {
    const kubectl = (...args: readonly string[]) => control.kubectl(...inStarling, ...args)
    const nodeName = () => kubectl('get', 'daemonset/starling', '-o=jsonpath={.spec.template.spec.nodeName}')
    await kubectl('create', 'rolebinding', 'on-call', '--clusterrole=edit', '--user=on-call')
    await kubectl('annotate', '--overwrite', 'daemonset/starling', 'starling/withdraws=true')
    const { code, stderr } = await onServer('false', 'pause', '--as=on-call')
    assert.deepEqual([code, /\[\w+\]/.exec(stderr)?.[0]], [0, undefined], stderr)
    assert.ok(requests.includes('own POST'))
    assert.equal(await nodeName(), pausedNodeName)
  })

  it('changes nothing if Helm reaches another cluster', async () => {
    const helm = `${tools.helm} --kube-apiserver=${proxyUrl}/other`
    const { code, stderr } = await onServer(helm, 'uninstall')
    assert.deepEqual([code, /\[(\w+)\]/.exec(stderr)?.[1]], [1, 'CLUSTER_MISMATCH'], stderr)
    assert.ok(requests.every((line) => line.endsWith(' GET')))
    assert.equal(await releases(), 'starling\n')
  })

  it("uninstalls from kubectl's cluster, although Helm's own default has the same name", async () => {
    const { code, stderr } = await onServer(tools.helm, 'uninstall')
    assert.equal(code, 0, stderr)
    assert.ok(requests.every((line) => line.startsWith('own ')))
    assert.equal(await releases(), '')
    assert.ok(!(await readFile(join(dir, 'arguments'), 'utf8')).includes(token))
    assert.deepEqual(await readdir(join(dir, 'tmp')), [])
  })
})
