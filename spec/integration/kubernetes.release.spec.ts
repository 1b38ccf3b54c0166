import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { StatusView, WhereView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import {
  allShare,
  chart,
  inStarling,
  installChart,
  provideStarling,
  pullOnceAnnounced,
  starlingOn,
  starlingPodOn,
  whilePulling,
} from '../support/kube/chart.ts'
import { type KubeCluster, refusePod, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, pushImage, sleepingImage, toolImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { monitorKind } from '../support/kube/monitor-kind.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { codeBlocks } from '../support/manual.ts'
import { endBy, runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { starlingBin } from '../support/starling-program.ts'
import { htpasswd, pullSecret as secret } from '../support/upstream-registry.ts'
import { helmKeysTests } from './kubernetes/helm-keys.ts'
import { helmUpgradeTests } from './kubernetes/helm-upgrades.ts'
import { installerUpgradeTests } from './kubernetes/installer-upgrade.ts'
import { kubeletModeTests } from './kubernetes/kubelet-mode.ts'
import { newNodeTests } from './kubernetes/new-node.ts'
import { dataOn, heldOn } from './kubernetes/node-remains.ts'
import { prePullTests } from './kubernetes/pre-pull.ts'
import { seedRiskyImages } from './kubernetes/safe-defaults.ts'

const programs = await findKubernetes()
const certsDir = '/etc/containerd/certs.d'
/** No registry has these images. */
const localImage = 'images.test/team/app:1'
const laterImage = 'images.test/team/later:1'
const registryImage = 'registry.test/team/app:1'
const ownFiles = './starling\n./starling/images\n./starling/images/app.tar\n./starling/own.tar\n'

describe('the Helm chart on Kubernetes', { skip: 'missing' in programs && programs.missing }, () => {
  let cluster: KubeCluster
  let first: KubeMachine
  let second: KubeMachine
  let untouched: string
  const kubectl = (...args: readonly string[]) => cluster.control.kubectl(...args)
  const authority = () => kubectl('get', 'secret', 'starling-authority', ...inStarling, '-o', 'json')
  const podOn = (node: KubeMachine) => starlingPodOn(cluster, node)
  const starling = (node: KubeMachine, ...command: readonly string[]) =>
    starlingOn<unknown>(cluster, node, ...command)
  /** Names and checksums of the files that containerd reads. */
  const hostsFiles = (node: KubeMachine) =>
    node.type('sh', '-c', `find ${certsDir} -type f -exec sha256sum {} + | sort`)
  const keysOn = (node: KubeMachine) =>
    node.type('sh', '-c', "find /var/lib/starling -name '*.key' -o -name 'psk*' | sed 's#.*/##' | sort")

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2)
    ;[first, second] = cluster.machines as [KubeMachine, KubeMachine]
    await provideStarling(cluster)
    const theirs = `mkdir ${certsDir}/other.test; echo '[host."https://cache.test"]' >${certsDir}/other.test/hosts.toml`
    for (const node of cluster.machines) await node.type('sh', '-c', theirs)
    untouched = await hostsFiles(first)
    await pushImage(cluster.registry, 'team/app:1', await sleepingImage('of the registry', 1_000_000))
    await importImage([first], localImage, await sleepingImage('of a node', 1_000_000))
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('is accepted by the API server with each preset, and as kustomize manifests', async () => {
    await kubectl('create', 'namespace', 'starling')
    const given = ['--set', 'image.repository=starling,trust.existingSecret=starling-authority']
    const presets = readdirSync(join(chart, 'presets')).map((name) => [
      '--values',
      join(chart, 'presets', name),
    ])
    const rendered = [[], ...presets].map((values) =>
      cluster.control.helm('template', 'starling', chart, ...inStarling, ...given, ...values),
    )
    const dryRun = ['apply', '--server-side', '--dry-run=server']
    const manifests = (await Promise.all(rendered)).join('\n')
    const { stdout, stderr } = await cluster.control.run('kubectl', [...dryRun, '-f', '-'], manifests)
    const made = stdout + (await kubectl(...dryRun, '-k', join(projectDir, 'deploy', 'kustomize')))
    assert.equal(stderr, '')
    assert.equal(made.match(/^daemonset\.apps\/starling serverside-applied/gm)?.length, presets.length + 2)
  })

  it('lets a node pull an image that only a peer has, as soon as it is ready and knows the holder', async (test) => {
    const startedMs = performance.now()
    await installChart(cluster)
    await pullOnceAnnounced(cluster, second, localImage)
    const seconds = (performance.now() - startedMs) / 1000
    test.diagnostic(`${seconds.toFixed(1)} s from helm install to a pull that the other node served`)
    await runPod(cluster, 'app', { image: localImage, on: second })
    await allShare(cluster)
  })

  it('protects private images and checks tags with its defaults', async () => {
    const assertSafe = await seedRiskyImages(cluster, 5447)
    await assertSafe()
  })

  helmKeysTests(() => cluster)
  helmUpgradeTests(() => cluster)

  it('pre-pulls an image onto every node with starling spread in a pod', async () => {
    const image = 'registry.test/team/next:1'
    await pushImage(cluster.registry, 'team/next:1', await sleepingImage('next', 1_000_000))
    await kubectl('exec', ...inStarling, 'daemonset/starling', '--', 'starling', 'spread', image)
    await cluster.registry.stop()
    for (const node of cluster.machines) await runPod(cluster, `next-on-${node.name}`, { image, on: node })
    await cluster.registry.start()
  })

  it('needs a privileged namespace for the host network, host paths, host ports and SELinux', async () => {
    const { metadata, spec } = JSON.parse(
      await kubectl('get', 'daemonset/starling', ...inStarling, '-o', 'json'),
    ).spec.template
    // This namespace has no quota for the priority class.
    delete spec.priorityClassName
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'pod' }, spec }
    await kubectl('create', 'namespace', 'baseline')
    await kubectl('label', 'namespace', 'baseline', 'pod-security.kubernetes.io/enforce=baseline')
    await kubectl('create', 'serviceaccount', 'starling', '--namespace', 'baseline')
    const words = ['create', '--dry-run=server', '--namespace', 'baseline', '-f', '-']
    const { stderr } = await cluster.control.run('kubectl', words, JSON.stringify(pod))
    const reasons = /violates PodSecurity "baseline:latest": (.*)/.exec(stderr)?.[1] ?? ''
    const named = [...reasons.matchAll(/(?:^|, )([a-zA-Z ]+) \(/g)].map(([, name]) => name)
    assert.deepEqual(named, ['host namespaces', 'hostPath volumes', 'hostPort', 'seLinuxOptions'], stderr)
    const remedy =
      /kubectl (label .*pod-security.*)/.exec(
        codeBlocks('docs/install/helm.md', 'sh', 'With Helm alone').join(),
      )?.[1] ?? ''
    await kubectl(...remedy.replace('starling', 'baseline').split(' '))
    await eventually(
      async () => (await cluster.control.run('kubectl', words, JSON.stringify(pod))).code === 0,
    )
  })

  it('provides the starling command in its pods', async () => {
    const lines = (await starling(second, 'check')) as readonly CheckLine[]
    const found = lines.find(({ what }) => what === 'config_path of CRI')
    assert.deepEqual(found, {
      what: 'config_path of CRI',
      verdict: 'ok',
      detail: `config_path is ${certsDir}`,
    })
  })

  it('opens the dashboard with kubectl alone, even after an interrupted attempt', async () => {
    const { startKubectl } = cluster.control
    const command = [
      'exec',
      ...inStarling,
      await podOn(first),
      '--',
      'starling',
      'dashboard',
      '--port',
      '28300',
    ]
    const waiting = { timeoutMs: 60_000, intervalMs: 100 }
    let instructions = ''
    for (let attempt = 0; attempt < 2; attempt += 1) {
      const exec = startKubectl(...command)
      instructions = String(await eventually(() => exec.stdout?.read(), waiting))
      await endBy(exec, 'SIGKILL')
    }
    const [, args = '', url = ''] = /kubectl (port-forward .*?)\n.*(http:\S+)/s.exec(instructions) ?? []
    const forward = startKubectl(...args.split(' '))
    await eventually(() => forward.stdout?.read(), waiting)
    const cookie = (await fetch(url)).headers.get('set-cookie')?.split(';')[0] ?? ''
    assert.equal((await fetch(new URL('/', url), { headers: { cookie } })).status, 200)
    await endBy(forward, 'SIGTERM')
  })

  it('lets the registry authorize private images, even if the kubelet already has them', async () => {
    const place = 'registry.test:5443'
    const image = `${place}/team/private:1`
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    const storageDir = join(cluster.dir, 'registry-443', 'storage')
    await writeFile(htpasswdFile, htpasswd)
    await pushImage(cluster.registry, 'team/private:1', await sleepingImage('private', 1_000_000))
    const guarded = await cluster.startRegistry({ port: 5443, htpasswdFile, storageDir })
    const login = [
      `--docker-server=${place}`,
      `--docker-username=${secret.username}`,
      `--docker-password=${secret.password}`,
    ]
    await kubectl('create', 'secret', 'docker-registry', 'pull', ...login)
    await installChart(cluster, '--set', `private={${place}}`)
    for (const node of cluster.machines) {
      const isPrivate = async () =>
        String(((await starling(node, 'status')) as StatusView).private?.images).includes(place)
      await eventually(isPrivate, {
        timeoutMs: 120_000,
        intervalMs: 500,
        what: `${node.name} has the setting`,
      })
    }
    const spec = { imagePullSecrets: [{ name: 'pull' }] }
    await runPod(cluster, 'allowed-1', { image, on: first, spec })
    const isKnown = async () => ((await starling(second, 'where', image)) as WhereView).holders.length > 0
    await eventually(isKnown, { timeoutMs: 60_000, intervalMs: 200, what: 'the other node knows of it' })
    await refusePod(cluster, 'refused-1', { image, on: second })
    guarded.forget()
    await runPod(cluster, 'allowed-2', { image, on: second, spec })
    const fetched = guarded.requests().filter(({ method, path }) => method !== 'HEAD' && path !== '/v2/')
    // The registry serves a private image's manifest to each pull.
    const blobs = fetched.filter(({ path }) => !path.includes('/manifests/'))
    assert.deepEqual(blobs, [], 'the bytes came from the other node')
    await refusePod(cluster, 'refused-2', { image, on: second })
  })

  it('keeps sharing after containerd restarts', async () => {
    await second.restart('containerd')
    await importImage([second], laterImage, await sleepingImage('later'))
    await pullOnceAnnounced(cluster, first, laterImage)
  })

  it('applies changed mirrors after an upgrade without restarting its pods', async () => {
    const pod = await podOn(second)
    await installChart(cluster, '--set-json', 'mirrors={"registry.test": {}}')
    const folders = () => second.type('ls', certsDir)
    const waiting = { timeoutMs: 60_000, intervalMs: 200, what: 'its entry for registry.test alone' }
    await eventually(async () => (await folders()) === 'other.test\nregistry.test\n', waiting)
    assert.equal(await podOn(second), pod)
  })

  it('restarts its pods for a startup-only key, keeps node identities, and fails no pull', async () => {
    const [pod, keys] = [await podOn(second), JSON.parse(await authority()).data]
    const { peerId } = (await starling(second, 'status')) as StatusView
    await whilePulling(second, registryImage, async () => {
      await installChart(cluster, '--set', 'config.log.level=debug')
      await kubectl('rollout', 'status', ...inStarling, 'daemonset/starling')
      await allShare(cluster)
    })
    assert.notEqual(await podOn(second), pod)
    assert.equal(((await starling(second, 'status')) as StatusView).peerId, peerId)
    assert.deepEqual(JSON.parse(await authority()).data, keys)
  })

  it('rotates the PSK and the CAs through the Secret without a failed pull', async () => {
    await whilePulling(second, registryImage, async () => {
      for (let step = 1; step <= 3; step += 1) {
        const rotate = [starlingBin, 'trust', 'secret', '--rotate']
        const next = await runOrFail(process.execPath, rotate, { input: await authority() })
        await cluster.control.apply(next.stdout)
        const psk = Buffer.from(JSON.parse(await authority()).data.psk, 'base64')
          .toString()
          .trim()
        for (const node of cluster.machines) {
          const hasIt = async () => (await node.type('cat', '/var/lib/starling/issued/psk')).trim() === psk
          await eventually(hasIt, { timeoutMs: 60_000, intervalMs: 200, what: `${node.name} has the keys` })
        }
        await allShare(cluster)
      }
    })
  })

  it('creates monitors once their CRDs are installed', async () => {
    const wanted = ['--set', 'config.log.level=debug,podMonitor.enabled=true,serviceMonitor.enabled=true']
    assert.match(await installChart(cluster, ...wanted), /No PodMonitor was created/)
    for (const kind of ['PodMonitor', 'ServiceMonitor']) await cluster.control.apply(monitorKind(kind))
    await kubectl('wait', '--for=condition=Established', 'crd', '--all')
    await installChart(cluster, ...wanted)
    const made = await kubectl('get', 'podmonitors,servicemonitors', ...inStarling, '-o', 'name')
    assert.match(made, /^podmonitor\S*\/starling\nservicemonitor\S*\/starling\n$/)
  })

  it('survives the power loss of a node, which rejoins after it boots', async () => {
    await second.halt()
    await first.pull(registryImage)
    const isMissing = async () => {
      const [worst] = (await starlingOn<ClusterHealthView>(cluster, first, 'status', '--cluster')).nodes
      return worst?.name === second.name && worst.problems[0]?.code === 'NODE_MISSING'
    }
    await eventually(isMissing, { timeoutMs: 60_000, intervalMs: 2000 })
    await second.boot()
    await allShare(cluster)
  })

  describe("with the kubelets' certificates", () => kubeletModeTests(() => cluster, registryImage))

  describe('with a startup taint, zones and a private registry', () => {
    const privatePort = 5444
    const values = () => [
      ...['--set', `startupTaint=true,private={registry.test:${privatePort}}`],
      ...['--set', 'updateStrategy.rollingUpdate.maxUnavailable=100%'],
    ]
    before(async () => {
      await installChart(cluster, ...values())
      await kubectl('rollout', 'status', ...inStarling, 'daemonset/starling')
      await allShare(cluster)
    })
    newNodeTests(() => cluster)
    prePullTests(() => cluster, privatePort)
  })

  it('restores hosts.toml on uninstall, and the manual has a cleanup command for a node that was off', async () => {
    for (const node of [first, second])
      await node.type('sh', '-c', 'cd /var/lib/starling; mkdir -p images; touch images/app.tar own.tar')
    await second.halt()
    await cluster.control.helm('uninstall', 'starling', ...inStarling, '--wait=false')
    await eventually(async () => (await hostsFiles(first)) === untouched, { timeoutMs: 60_000 })
    await eventually(async () => (await keysOn(first)) === 'identity.key\n', { timeoutMs: 60_000 })
    await second.boot()
    await second.pull(registryImage)
    assert.notEqual(await heldOn(second), '')
    const [command = ''] = codeBlocks('docs/kubernetes/uninstall.md', 'sh', 'Clean up a node manually')
    await second.type('sh', '-c', command)
    assert.deepEqual(
      [await hostsFiles(second), await dataOn(second), await heldOn(second)],
      [untouched, ownFiles, ''],
    )
    await second.pull(registryImage)
  })

  it("the manual's commands delete Starling's data on every node without SSH", async () => {
    assert.notEqual(await dataOn(first), ownFiles)
    await second.type('sh', '-c', 'cd /var/lib/starling; rm images/app.tar own.tar')
    const busybox = await toolImage('sh', 'rm', 'rmdir')
    await importImage(cluster.machines, 'docker.io/library/busybox:stable', busybox)
    await eventually(async () => (await kubectl('get', 'pods', ...inStarling, '-o', 'name')) === '', {
      timeoutMs: 60_000,
      intervalMs: 1000,
    })
    const [commands = ''] = codeBlocks('docs/install/helm.md', 'sh', "Delete the nodes' data")
    const env = { PATH: process.env.PATH, HOME: cluster.dir, KUBECONFIG: cluster.control.kubeconfig }
    await runOrFail('sh', ['-euc', commands], { env, timeoutMs: 180_000 })
    assert.deepEqual([await dataOn(first), await dataOn(second)], [ownFiles, ''])
    await first.type('rm', '-r', '/var/lib/starling')
    await kubectl('delete', 'pods', '--all', ...inStarling)
  })

  if (!('missing' in programs)) installerUpgradeTests(() => cluster, programs, registryImage)
})
