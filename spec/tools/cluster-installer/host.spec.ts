import assert from 'node:assert/strict'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { rootCertificates } from 'node:tls'
import { readExistingFiles } from '../../../lib/adapters/containerd-config/containerd-config.ts'
import { pullsInParallel } from '../../../lib/adapters/containerd-config/soci.ts'
import { readHostCa } from '../../../lib/base/system/host-ca-files.ts'
import { saveHostProxy } from '../../../lib/base/system/host-proxy-file.ts'
import { main } from '../../../lib/tools/cli/node-main.ts'
import { copyHostCas } from '../../../lib/tools/cluster-installer/pod/host-cas.ts'
import { onHost } from '../../../lib/tools/cluster-installer/pod/host-files.ts'
import { readHostProxy } from '../../../lib/tools/cluster-installer/pod/host-proxy.ts'
import { inspectNode, isSharedMount, noContainerd } from '../../../lib/tools/cluster-installer/pod/inspect.ts'
import { embeddedTable } from '../../adapters/hosts-toml/k3s-model.ts'
import { startSmallContainerd } from '../../support/small-containerd.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { runInProcess } from '../guards/scene.ts'
import { environmentFile, proxyUnits, unitText } from './proxy-units.ts'

const pem = (body: string, label = 'CERTIFICATE') =>
  `-----BEGIN ${label}-----\r\n${body}\r\n-----END ${label}-----\n`

/** A content that starts with `-> ` is the target of a link. */
async function hostWith(files: Readonly<Record<string, string>>) {
  const root = await tempFolder('host')
  for (const [name, content] of Object.entries(files)) {
    const path = join(root.path, name)
    await mkdir(dirname(path), { recursive: true })
    await (content.startsWith('-> ') ? symlink(content.slice(3), path) : writeFile(path, content))
  }
  return root
}

it("copies the host's own CAs through absolute links, and no key", async () => {
  await using host = await hostWith({
    'etc/ssl/certs/ca-certificates.crt': `${rootCertificates[0]}\n${pem('company')}`,
    'etc/ssl/certs/other.pem': '-> /usr/local/share/other.crt',
    'etc/ssl/certs/loop.pem': '-> loop.pem',
    'usr/local/share/other.crt': `\ufeff${pem('other')}${pem('company')}`,
    'certs.d/a.test/hosts.toml': `server = "https://a.test"\nca = ["/pki/a.pem", "/pki/missing.pem"]\n${embeddedTable()}`,
    'pki/a.pem': pem('key', 'PRIVATE KEY') + pem('registry'),
    'var/lib/rancher/k3s/agent/server-ca.crt': pem('cluster'),
  })
  const copies = join(host.path, 'copies')
  const skipped = await copyHostCas(host.path, '/certs.d', copies)
  assert.deepEqual(
    skipped.map((line) => /\/\S+\.pem/.exec(line)?.[0]),
    ['/pki/missing.pem'],
  )
  assert.equal(await readFile(join(copies, 'system.pem'), 'utf8'), pem('company') + pem('other'))
  assert.equal(await readHostCa('/pki/a.pem', copies), pem('registry'))
  assert.equal(await readHostCa('/pki/missing.pem', copies), '')
  await assert.rejects(readFile(join(copies, 'var/lib/rancher/k3s/agent/server-ca.crt')), { code: 'ENOENT' })
})

it("reads containerd's imports below the host's root, which no link leaves", async () => {
  await using host = await hostWith({
    'etc/containerd/config.toml': 'imports = ["/etc/containerd/conf.d/*.toml"]',
    'etc/containerd/conf.d': '-> ../../../../../data',
    'data/b.toml': 'version = 2',
  })
  const files = await readExistingFiles('/etc/containerd/config.toml', {
    locate: (path) => onHost(host.path, path),
  })
  assert.deepEqual(files.map(({ path, content }) => [path, content.version]).at(1), [
    '/etc/containerd/conf.d/b.toml',
    2,
  ])
})

it('takes the propagation of a directory from its innermost mount', () => {
  const mounts = (...points: string[]) =>
    points.map((point) => `1 0 0:1 / ${point} - tmpfs tmpfs rw\n`).join('')
  assert.equal(isSharedMount(mounts('/ rw shared:1', '/run rw'), '/run/k3s'), false)
  assert.equal(isSharedMount(mounts('/ rw', '/run rw master:2', '/run/k rw'), '/run/k3s'), true)
  assert.equal(isSharedMount(mounts('/run rw', '/run rw shared:3'), '/run'), true)
  assert.equal(isSharedMount('', '/run'), true)
})

it('recognizes the parallel mode of SOCI, if CRI uses that snapshotter', async () => {
  for (const [text, lazySnapshotter, expected] of [
    ['[pull_modes.parallel_pull_unpack]\nenable = true', 'soci', true],
    ['[pull_modes.parallel_pull_unpack]\nenable = true', undefined, false],
    ['[pull_modes.soci_v2]\nenable = true', 'soci', false],
    ['[broken', 'soci', false],
  ] as const) {
    await using host = await hostWith({ 'etc/soci-snapshotter-grpc/config.toml': text })
    assert.equal(await pullsInParallel({ lazySnapshotter }, (path) => onHost(host.path, path)), expected)
  }
})

it('reports a socket that a policy denies, and advises no other', () => {
  const denied = new Error('', { cause: Object.assign(new Error(), { code: 'EACCES' }) })
  const settingOf = (error: Error) =>
    /seLinuxOptions|containerd\.socket/.exec(
      noContainerd(['/a', '/b'], new Map([['/b', error]])).format(),
    )?.[0]
  assert.deepEqual([settingOf(denied), settingOf(new Error())], ['seLinuxOptions', 'containerd.socket'])
})

/** The processes of a container whose shim belongs to this unit. */
const runBy = (unit: string) => ({
  'proc/self': '-> 30',
  'proc/30/cgroup': '0::/\n',
  'proc/30/status': 'Pid:\t30\nPPid:\t20\n',
  'proc/20/cgroup': `0::/../../system.slice/${unit}\n`,
})

it("finds containerd's proxy in its unit, with systemd's precedence", async () => {
  await using host = await hostWith({
    ...runBy('containerd.service'),
    'etc/systemd/system.conf.d/proxy.conf':
      '[Manager]\nDefaultEnvironment="no_proxy=.a.test" HTTP_PROXY=http://default',
    'usr/lib/systemd/system/containerd.service': '[Service]\nEnvironment=NO_PROXY=discarded\n',
    'usr/lib/systemd/system/containerd.service.d/proxy.conf': 'Environment=NO_PROXY=hidden',
    'etc/systemd/system/containerd.service.d/proxy.conf':
      'Environment=\n#Environment=NO_PROXY=comment\nEnvironment="HTTPS_PROXY=http://me:a%%40b@proxy:1" \\\n  HTTP_PROXY="http://proxy:2" TOKEN=a',
    'etc/systemd/system/containerd.service.d/zz.conf.bak': 'Environment=NO_PROXY=backup',
    'etc/systemd/system/docker.service': 'Environment=NO_PROXY=docker',
  })
  assert.deepEqual(await readHostProxy(host.path), {
    HTTPS_PROXY: 'http://me:a%40b@proxy:1',
    HTTP_PROXY: 'http://proxy:2',
    NO_PROXY: '.a.test',
  })
})

for (const sample of proxyUnits)
  it(`reads ${sample.title} as systemd does`, async () => {
    await using host = await hostWith({
      ...runBy('containerd.service'),
      'etc/systemd/system/containerd.service': unitText(sample),
      [environmentFile]: sample.file ?? '',
    })
    assert.deepEqual(await readHostProxy(host.path), sample.expected)
  })

const clusterNames = '.svc,.cluster.local,10.42.0.0/16,10.43.0.0/16'
const all = { HTTPS_PROXY: 'http://all' }

for (const [unit, command, variables, expected] of [
  ['k3s', 'server', 'HTTPS_PROXY=http://all NO_PROXY=.a', { ...all, NO_PROXY: `.a,${clusterNames}` }],
  ['k3s', 'server', 'NO_PROXY=.a no_proxy=.b', { NO_PROXY: `.a,.b,${clusterNames}` }],
  ['k3s', 'server', 'HTTPS_PROXY=http://all NO_PROXY=.a CONTAINERD_NO_PROXY=.b', { ...all, NO_PROXY: '.b' }],
  ['k3s', 'server', 'K3S_TOKEN=a', {}],
  ['k3s-agent', 'agent', 'HTTPS_PROXY=http://all NO_PROXY=.a', { ...all, NO_PROXY: '.a' }],
  ['k3s', "agent '--node-name' server", 'HTTPS_PROXY=http://all', all],
  ['k3s-agent', 'agent', 'HTTPS_PROXY=http://all CONTAINERD_https_proxy=http://outranked', all],
  ['k3s-agent', 'agent', 'HTTPS_PROXY=http://all CONTAINERD_HTTPS_PROXY=', {}],
  ['rke2-server', 'server', 'CONTAINERD_HTTPS_PROXY=http://all', { ...all, NO_PROXY: clusterNames }],
  ['k0sworker', 'worker', 'HTTPS_PROXY=http://other CONTAINERD_HTTPS_PROXY=http://all', all],
  ['k0scontroller', 'controller', 'CONTAINERD_https_proxy=http://all', all],
  ['containerd', 'server', 'HTTPS_PROXY=http://all CONTAINERD_HTTPS_PROXY=http://ignored', all],
] as const)
  it(`finds the proxy that containerd gets from the command ${command} of ${unit} with ${variables}`, async () => {
    await using host = await hostWith({
      ...runBy(`${unit}.service`),
      [`etc/systemd/system/${unit}.service`]: `Environment=${variables}\nExecStart=/bin/program \\\n  ${command} \\\n`,
    })
    assert.deepEqual(await readHostProxy(host.path), expected)
  })

it('finds the proxy that RKE2 passes to containerd, and none without a service', async () => {
  await using host = await hostWith({
    ...runBy('rke2-agent.service'),
    'usr/local/lib/systemd/system/rke2-agent.service':
      'EnvironmentFile=-/etc/default/%N\nEnvironmentFile=-/etc/missing',
    'etc/default/rke2-agent': "HTTPS_PROXY=http://all\nCONTAINERD_HTTPS_PROXY='http://pulls'\nRKE2_TOKEN=a\n",
  })
  assert.deepEqual(await readHostProxy(host.path), { HTTPS_PROXY: 'http://pulls' })
  await using other = await hostWith(runBy('runtime'))
  assert.deepEqual(await readHostProxy(other.path), {})
})

it("a command in a pod uses containerd's proxy, unless the operator has set a variable", async (t) => {
  await using dir = await tempFolder('proxy')
  await saveHostProxy(dir.path, { HTTPS_PROXY: 'http://proxy' })
  for (const [own, expected] of [[{}, 'http://proxy'], [{ https_proxy: '' }], [{ NO_PROXY: '*' }]] as const) {
    const env: NodeJS.ProcessEnv = { STARLING_HOST_CA_DIR: dir.path, ...own }
    const { mock } = t.mock.property(process, 'env', env)
    await runInProcess(main, ['agent', '--help']).finally(() => mock.restore())
    assert.equal(env.HTTPS_PROXY, expected)
  }
})

for (const [title, config, certsDir] of [
  ['a default that containerd does not read', '', '/etc/k0s/containerd.d/certs.d'],
  ['a default that containerd reads', 'use_local_image_pull = true', '/etc/containerd/certs.d'],
  ['its own config_path', 'registry.config_path = "/srv/hosts"', '/srv/hosts'],
] as const)
  it(`a k0s node with ${title} gets the directory ${certsDir}`, async () => {
    await using host = await hostWith({
      'etc/k0s/containerd.toml': `version = 3\n[plugins."io.containerd.cri.v1.images"]\n${config}\n`,
    })
    using running = new DisposableStack()
    running.defer((await startSmallContainerd(join(host.path, 'run/k0s'))).stop)
    const request = { paths: {}, ports: [], managesHosts: true, retainLayers: false }
    assert.equal((await inspectNode(host.path, request)).paths.certsDir, certsDir)
  })

it('reports the required paths that the host lacks, and follows its links', async () => {
  await using host = await hostWith({
    'pki/dated.pem': '',
    'pki/current.pem': '-> /pki/dated.pem',
    'pki/dangling.pem': '-> /etc/passwd',
    'pki/loop.pem': '-> loop.pem',
  })
  using running = new DisposableStack()
  running.defer((await startSmallContainerd(join(host.path, 'run/k0s'))).stop)
  const required = (...names: string[]) =>
    names.map((name) => ({ path: `/pki/${name}`, value: 'trust.kubelet' as const }))
  const missing = required('dangling.pem', 'absent.pem', 'dated.pem/below')
  // Any other error leaves it unknown whether a path exists.
  const requiredPaths = [...required('current.pem', 'loop.pem'), ...missing]
  const request = { paths: {}, ports: [], managesHosts: true, requiredPaths }
  assert.deepEqual((await inspectNode(host.path, request)).missingPaths, missing)
})
