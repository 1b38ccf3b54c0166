import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { withoutBootKeys } from '../../../../lib/cluster/trust/boot-keys.ts'
import { parseBootAddress } from '../../../../lib/tools/cluster-installer/boot/address.ts'
import type { SecretObject } from '../../../../lib/tools/cluster-installer/plan/objects.ts'
import { fc } from '../../../support/fast-check.ts'
import { changes } from '../../../wiring/harness/features.ts'
import { FakeKubernetes } from '../../guards/fake-kubernetes.ts'
import { clusterWith, type Setup } from './boot-cluster.ts'

const k3sDir = '/var/lib/rancher/k3s/agent/etc/containerd/certs.d'
const talosDir = '/etc/cri/conf.d/hosts'

function secretFile({ objects }: FakeKubernetes, name: string): string {
  const secret: SecretObject | undefined = objects.find(
    ({ kind, metadata }) => kind === 'Secret' && metadata.name === 'starling-boot',
  )
  return Buffer.from(secret?.data?.[name] ?? '', 'base64').toString()
}

const firstCertificate = (text: string) => /-----BEGIN CERTIFICATE-----[^-]+/.exec(text)?.[0] ?? 'none'

changes('kubectl starling boot-config', 'prints the same key until it is revoked', async (t) => {
  const cluster = clusterWith({ probes: [{ outcome: 'no-key' }, { outcome: 'failed' }, {}] })
  const isAccepted = (script: string) => secretFile(cluster, 'clients.crt').includes(firstCertificate(script))
  const first = await cluster.run(t, 'boot-config')
  assert.equal(first.code, 0, first.output)
  assert.match(
    first.stdout,
    /^#!\/bin\/sh\n.*https:\/\/127\.0\.0\.1:30505\/starling-boot\/v2.*\) \|\| true\n$/s,
  )
  assert.doesNotMatch(first.output.replace(first.stdout, ''), /PRIVATE KEY/)
  assert.ok(!first.stdout.includes(secretFile(cluster, 'ca.key').split('\n')[1] ?? ''))
  assert.match(first.output, /warning: .*can replace all of its nodes/)
  assert.equal(secretFile(cluster, 'address'), '127.0.0.1:30505')
  cluster.changes.length = 0
  assert.equal((await cluster.run(t, 'boot-config')).stdout, first.stdout)
  assert.ok(!cluster.changes.includes('replace starling-boot'))

  const other = await cluster.run(t, 'boot-config', '--private-images', '--address=Mirror.example.com')
  assert.match(other.stdout, /https:\/\/mirror\.example\.com:5005\//)
  const isPublic = ({ stdout }: typeof first) =>
    /CN=starling-boot-public/.test(new X509Certificate(stdout).subject)
  assert.deepEqual([first, other].map(isPublic), [true, false])
  assert.match(first.output, /private ones from their registry.*--private-images/)
  assert.match(other.output, /Any pod that can read the user data/)
  assert.ok(new X509Certificate(secretFile(cluster, 'tls.crt')).checkHost('mirror.example.com'))
  assert.deepEqual([first.stdout, other.stdout].map(isAccepted), [true, true])

  assert.equal((await cluster.run(t, 'boot-config', '--revoke')).stdout, '')
  const next = await cluster.run(t, 'boot-config')
  assert.deepEqual([first.stdout, other.stdout, next.stdout].map(isAccepted), [false, false, true])

  await cluster.run(t, 'uninstall', '--dry-run')
  assert.ok(isAccepted(next.stdout))
  await cluster.run(t, 'uninstall', '--yes')
  assert.ok(!cluster.names('Secret').includes('starling-boot'))
})

/** Runs `act` once, just before the command's call of kubectl with this number. Returns whether that call has come. */
function beforeCall(cluster: FakeKubernetes, number: number, act: () => void): () => boolean {
  const { intercept } = cluster
  let count = 0
  cluster.intercept = (line) => {
    if (++count === number) act()
    return intercept(line)
  }
  return () => count >= number
}

function revokeNow(cluster: FakeKubernetes): void {
  const secret: SecretObject = JSON.parse(cluster.kubectl(['get', 'secret', 'starling-boot']))
  const recode = (data: object, code: typeof atob) =>
    Object.fromEntries(Object.entries(data).map(([name, text]) => [name, code(text)]))
  const data = recode(withoutBootKeys(recode(secret.data ?? {}, atob), Date.now()), btoa)
  cluster.kubectl(['replace'], { input: JSON.stringify({ ...secret, data }) })
}

it('restores no key that another run revokes at any moment, and prints none that was revoked during its tests', async (t) => {
  const issued = clusterWith()
  const revoked = firstCertificate((await issued.run(t, 'boot-config')).stdout)
  const codes = new Set<number>()
  for (let number = 1, hasCome = true; hasCome; number++) {
    const cluster = clusterWith()
    cluster.objects = structuredClone(issued.objects)
    let wasRecorded = false
    const came = beforeCall(cluster, number, () => {
      wasRecorded = secretFile(cluster, 'address') === 'lb.test:5005'
      revokeNow(cluster)
    })
    const { code, stdout } = await cluster.run(t, 'boot-config', '--address=lb.test')
    hasCome = came()
    assert.equal(secretFile(cluster, 'clients.crt').includes(revoked), !hasCome, `call ${number}`)
    assert.equal(stdout.includes(revoked), wasRecorded || !hasCome, `call ${number}`)
    codes.add(code)
  }
  assert.deepEqual(codes, new Set([0, 1]))
})

const [open, closed] = [{ node: 'b' }, { node: 'b', reason: '192.0.2.2:5005 does not respond' }]
const blocked = /TCP 5005 is unreachable on b .*open TCP 5005 between the nodes.*BOOT_ADDRESS_UNUSABLE/

for (const [situation, setup, options, expected] of [
  [
    'another node is reached',
    { probes: [{ peers: [closed] }, { peers: [open] }] },
    [],
    /^Verified.*TCP 5005 of b/m,
  ],
  [
    'a load balancer works although the nodes block the port',
    { probes: [{ isRemote: true, peers: [closed] }] },
    ['--address=lb.test'],
    /^Verified lb\.test:5005 from a\.$/m,
  ],
  ['there is only one node', {}, [], /^(?!.*Verified).*no second node could test TCP 5005/s],
] as const)
  it(`reports what it has verified if ${situation}`, async (t) => {
    const { code, output } = await clusterWith(setup).run(t, 'boot-config', ...options)
    assert.equal(code, 0, output)
    assert.match(output, expected)
  })

it('has each tested pod try the other nodes, and never its own', async (t) => {
  const cluster = clusterWith({ nodes: ['a', 'b', 'c', 'd'] })
  const tried: string[] = []
  const passed = cluster.intercept('probe-boot')
  cluster.intercept = () => undefined
  const kubectl = cluster.kubectl.bind(cluster)
  t.mock.method(cluster, 'kubectl', (args: string[], options: { input: string }) => {
    if (!args.includes('probe-boot')) return kubectl(args, options)
    const peers: { host: string }[] = JSON.parse(options.input).peers
    tried.push(`${args.find((arg) => arg.startsWith('starling-'))}: ${peers.map(({ host }) => host[0])}`)
    return passed
  })
  await cluster.run(t, 'boot-config')
  // The pods are tested concurrently.
  assert.deepEqual(tried.toSorted(), ['starling-a: b,c,d', 'starling-b: a,c,d', 'starling-c: a,b,d'])
})

it('warns of the wait for a connection unless every containerd limits it', async (t) => {
  const versions = { '1.7.28': true, '2.0.6-k3s1': true, '2.0.7-k3s1': false, '2.1.0': false }
  for (const [version, expected] of Object.entries(versions))
    for (const options of [[], ['--address=lb.test']]) {
      const cluster = clusterWith({ nodeInfo: { containerRuntimeVersion: `containerd://${version}` } })
      const { output } = await cluster.run(t, 'boot-config', ...options)
      assert.equal(/waits 30 s.*BOOT_ADDRESS_UNUSABLE/.test(output), expected, version)
    }
})

const blocking = { 'k3s.io/node-args': '["agent","--disable-default-registry-endpoint","true"]' }
type Refusal = readonly [string, Setup, string[], RegExp]
const refusals: readonly Refusal[] = [
  [
    'a NodePort that does not work',
    { probes: [{ outcome: 'failed' }] },
    [],
    /--address.*BOOT_ADDRESS_UNUSABLE/,
  ],
  ['a NodePort that has led only to its own pod', { probes: [{ peers: [closed] }] }, [], blocked],
  ['a NodePort that a firewall breaks', { probes: [{ outcome: 'failed', peers: [closed] }] }, [], blocked],
  [
    "another node's NodePort, which may have led back",
    { probes: [{ isRemote: true, peers: [closed] }] },
    ['--address=b.test:30505'],
    blocked,
  ],
  ...['192.0.2.8', '192.0.2.9'].map(
    (ip): Refusal => [
      `a Service's address ${ip}, which kube-proxy may have led back`,
      { probes: [{ ip, isRemote: true, peers: [closed] }] },
      ['--address=lb.test'],
      blocked,
    ],
  ),
  [
    'a load balancer that does not work, and blames no port',
    { probes: [{ outcome: 'failed', peers: [closed] }] },
    ['--address=lb.test'],
    /lb\.test:5005 does not lead to Starling/,
  ],
  [
    "another Service's NodePort",
    { probes: [{ isRemote: true, peers: [closed] }] },
    ['--address=b.test:30506'],
    blocked,
  ],
  [
    "another Service's ClusterIP",
    { probes: [{ ip: '10.96.0.10' }] },
    ['--address=entry.starling'],
    /is a ClusterIP/,
  ],
  [
    'an address that each node has itself',
    { probes: [{ peers: [closed] }] },
    ['--address=all.test'],
    blocked,
  ],
  [
    'a containerd that would not fall back to the registry',
    { certsDir: k3sDir, nodeInfo: { containerRuntimeVersion: 'containerd://2.0.2-k3s2' } },
    [],
    /1\.32\.3.*PLATFORM_UNSUPPORTED/,
  ],
  ['a pod that never gets the key', { probes: [{ outcome: 'no-key' }] }, [], /BOOT_ADDRESS_UNUSABLE/],
  ['a ClusterIP', { probes: [{ ip: '10.96.0.9' }] }, ['--address=boot.starling'], /BOOT_ADDRESS_UNUSABLE/],
  [
    "a node's own boot port on loopback",
    { probes: [{ ip: '127.0.0.1' }] },
    ['--address=localhost'],
    /BOOT_ADDRESS_UNUSABLE/,
  ],
  ["a name of the cluster's DNS", {}, ['--address=starling-nodes.starling.svc'], /--address/],
  ['a platform that configures containerd', { certsDir: null }, [], /PLATFORM_UNSUPPORTED/],
  [
    'a mirror that would block all registries',
    { annotations: blocking },
    ['--format=k3s'],
    /PLATFORM_UNSUPPORTED/,
  ],
  [
    "to replace Talos's mirror *",
    { certsDir: talosDir, probes: [{ registries: ['*'] }] },
    [],
    /PLATFORM_UNSUPPORTED/,
  ],
  [
    'an old Talos',
    { certsDir: talosDir, nodeInfo: { osImage: 'Talos (v1.9.6)' } },
    [],
    /PLATFORM_UNSUPPORTED/,
  ],
  ['both kinds of key', {}, ['--private-images', '--public-only'], /--private-images/],
  ['to revoke one kind of key', {}, ['--revoke', '--public-only'], /--revoke/],
]
for (const [name, setup, options, expected] of refusals)
  it(`refuses ${name}, and prints no key`, async (t) => {
    const { code, stdout, output } = await clusterWith(setup).run(t, 'boot-config', ...options)
    assert.deepEqual([code !== 0, stdout], [true, ''])
    assert.match(output, expected)
  })

it('creates no Secret without the chart value, or for a revocation', async (t) => {
  const cluster = new FakeKubernetes({ installedBy: 'helm' })
  assert.match((await cluster.run(t, 'boot-config')).output, /BOOT_ENTRY_OFF/)
  assert.equal((await cluster.run(t, 'boot-config', '--revoke')).code, 0)
  assert.ok(!cluster.names('Secret').includes('starling-boot'))
})

it('names the registries that bypass the entry, and a public key that reads everything', async (t) => {
  const cluster = clusterWith({ probes: [{ registries: ['harbor.test'], hasPrivateImages: false }] })
  const { output, stdout } = await cluster.run(t, 'boot-config')
  assert.match(output.replace(stdout, ''), /PRIVATE_NOT_SET.*harbor\.test/s)
})

it('warns exactly if a public key reads everything on some node', async (t) => {
  for (const [options, hasPrivate, expected] of [
    [[], [true, true], false],
    [[], [true, false], true],
    [['--private-images'], [false, false], false],
  ] as const) {
    const probes = hasPrivate.map((hasPrivateImages) => ({ hasPrivateImages }))
    const { output } = await clusterWith({ nodes: ['a', 'b'], probes }).run(t, 'boot-config', ...options)
    assert.equal(output.includes('PRIVATE_NOT_SET'), expected, `${options} ${hasPrivate}`)
  }
})

it('has the kubelets deliver each change of the Secret immediately', async (t) => {
  const cluster = clusterWith()
  for (const options of [[], ['--revoke']]) {
    cluster.changes.length = 0
    await cluster.run(t, 'boot-config', ...options)
    assert.match(cluster.changes.slice(-2).join(), /^replace starling-boot,annotate /)
  }
})

it("does not hide Docker's directory if Starling's pods read it", async (t) => {
  const cluster = clusterWith()
  const searched = async () => /^ *set -- (.*)/m.exec((await cluster.run(t, 'boot-config')).stdout)?.[1]
  assert.equal(await searched(), '/etc/containerd/certs.d')
  const agent = Object(cluster.objects.find(({ kind }) => kind === 'DaemonSet'))
  agent.spec.template.spec.volumes.push({ name: 'docker-certs', hostPath: { path: '/etc/docker/certs.d' } })
  assert.equal(await searched(), '/etc/containerd/certs.d /etc/docker/certs.d')
})

it('uses registries.yaml only for the versions of K3s that delete certs.d', async (t) => {
  const versions = { 'v1.27.16': true, 'v1.30.4': true, 'v1.30.5': false, 'v1.31.0': true, 'v1.34.0': false }
  for (const [version, expected] of Object.entries(versions)) {
    const cluster = clusterWith({ certsDir: k3sDir, nodeInfo: { kubeletVersion: `${version}+k3s1` } })
    const { stdout } = await cluster.run(t, 'boot-config')
    assert.deepEqual(
      [stdout.includes('/etc/rancher/k3s/registries.yaml'), stdout.includes(k3sDir)],
      [expected, true],
    )
  }
})

it('prints a patch for Talos, which keeps layers if its version has a document for that', async (t) => {
  for (const [version, count] of [
    ['1.13.9', 2],
    ['1.14.0', 3],
  ] as const) {
    const cluster = clusterWith({ certsDir: talosDir, nodeInfo: { osImage: `Talos (v${version})` } })
    const { stdout, output } = await cluster.run(t, 'boot-config', '--address=[fd00::5]:443')
    const documents = parseAllDocuments(stdout).map((document) => document.toJS())
    assert.equal(documents.length, count)
    assert.equal(output.includes('LAYERS_DISCARDED'), count === 2)
    const [mirror, tls] = documents
    assert.deepEqual(mirror.endpoints, [
      { url: 'https://[fd00::5]:443/starling-boot/v2', overridePath: true },
    ])
    assert.deepEqual([mirror.name, tls.name], ['*', '[fd00::5]:443'])
    assert.equal(tls.clientIdentity.key, secretFile(cluster, 'public.key'))
  }
})

it('accepts only addresses that need no quoting', async () => {
  assert.deepEqual(parseBootAddress('FD00:0::5'), { host: 'fd00::5', port: undefined })
  for (const text of ['', '0.0.0.0', 'a:0', 'a:70000', 'https://a', 'a/b', "a'b", '10.0.0.256', 'a\n'])
    assert.throws(() => parseBootAddress(text), { code: 'USAGE' }, text)
  const characters = fc.constantFrom(...'aF1.:[]-%$"\'|&\\\n ')
  await fc.assert(
    fc.property(fc.string({ unit: characters, maxLength: 8 }), (text) => {
      try {
        return /^[a-z0-9.:-]+$/.test(parseBootAddress(text).host)
      } catch (error) {
        return Object(error).code === 'USAGE'
      }
    }),
  )
})
