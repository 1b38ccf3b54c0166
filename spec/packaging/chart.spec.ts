import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { keysByEffect } from '../../lib/base/config/change-effects.ts'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import { mirrorUrl } from '../../lib/base/config/mirror-url.ts'
import { parseRegistries } from '../../lib/base/config/registries-file.ts'
import { advertisedEndpoints } from '../../lib/cluster/network/addresses.ts'
import { prefetchText } from '../../lib/tools/cluster-installer/plan/value-texts.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import type { Manifest } from './chart-manifest.ts'

const helm = await findOrFetch('helm')
const chart = join(projectDir, 'deploy', 'helm', 'starling')
const kustomizeFile = join(projectDir, 'deploy', 'kustomize', 'starling.yaml')
const given = ['--set', 'image.repository=starling', '--set', 'trust.existingSecret=starling-authority']

describe('the Helm chart', { skip: 'missing' in helm && helm.missing }, () => {
  const run = (...args: string[]) => runToEnd('path' in helm ? helm.path : 'helm', args)
  const render = (...args: string[]) =>
    run('template', 'starling', chart, '--namespace', 'starling', ...given, ...args)
  const parse = (text: string) => parseAllDocuments(text).map((document) => document.toJS() as Manifest)
  const variables = { NODE_NAME: 'worker-1', NODE_IP: '2001:db8::7', NODE_ZONE: '' }

  it('passes lint without a warning', async () => {
    const { code, stdout } = await run('lint', '--strict', chart, ...given)
    assert.equal(code, 0, stdout)
  })

  const presets = readdirSync(join(chart, 'presets')).map((name) => join(chart, 'presets', name))
  for (const preset of [undefined, ...presets]) {
    const name = preset === undefined ? 'its defaults' : preset.slice(preset.lastIndexOf('/') + 1)
    it(`with ${name}, renders a valid Starling configuration and a pod that mounts all its volumes`, async () => {
      const { code, stdout, stderr } = await render(...(preset === undefined ? [] : ['--values', preset]))
      assert.equal(code, 0, stderr)
      const manifests = parse(stdout)
      const files = manifests.find(({ stringData }) => stringData !== undefined)?.stringData ?? {}
      const options = { hostname: 'pod', folder: '/etc/starling', variables, role: 'agent' as const }
      const config = parseConfig(files['config.yaml'] ?? '', 'config.yaml', options)
      assert.equal(config.node.name, 'worker-1')
      assert.deepEqual(config.p2p.advertise, [{ host: '2001:db8::7', port: config.p2p.listen[0]?.port }])
      assert.equal(config.trustAuthority, '/etc/starling-authority')
      assert.deepEqual(parseRegistries(files['registries.yaml'] ?? '', 'registries.yaml').warnings, [])
      const pod = manifests.find(({ kind }) => kind === 'DaemonSet')?.spec?.template?.spec
      const volumes = pod?.volumes.map((volume) => volume.name).sort()
      const mounts = [...(pod?.initContainers ?? []), ...(pod?.containers ?? [])].flatMap(
        (one) => one.volumeMounts ?? [],
      )
      assert.deepEqual([...new Set(mounts.map((mount) => mount.name))].sort(), volumes)
    })
  }

  async function configWith(values: string, addresses = {}) {
    const files = parse((await render('--set', values)).stdout).find(
      ({ stringData }) => stringData,
    )?.stringData
    const options = {
      hostname: 'pod',
      folder: '/etc/starling',
      variables: { ...variables, ...addresses },
      role: 'agent' as const,
    }
    return parseConfig(files?.['config.yaml'] ?? '', 'config.yaml', options)
  }

  it('shares imports with private=credentials, unless public.imports is false', async () => {
    const config = await configWith('private=credentials')
    assert.deepEqual([config.access.mode, config.access.sharesImports], ['credentials', true])
    assert.equal((await configWith('private=credentials,public.imports=false')).access.sharesImports, false)
  })

  it('passes the exceptions to private', async () => {
    const config = await configWith(
      'public.imports=true,public.repositories={a.test/b},public.duringOutage=true',
    )
    assert.partialDeepStrictEqual(config.access, {
      sharesImports: true,
      publicRepositories: ['a.test/b'],
      outageAudience: 'all',
    })
  })

  it('with prefetch, lets the pods list pods, and omits its key by default', async () => {
    for (const value of ['prefetch.enabled=true', 'config.prefetch.enabled=true']) {
      assert.deepEqual((await configWith(value)).prefetch, {})
      assert.match(
        (await render('--set', `${value},public.duringOutage=false`)).stdout,
        /resources: \[pods\], verbs: \[list\].*--list-pods/s,
      )
    }
    assert.doesNotMatch((await render('--set', 'public.duringOutage=false')).stdout, /prefetch|list-pods/)
  })

  it("lets the pods get a Deployment's scale only if they prefetch Deployments", async () => {
    const offered = /--set '(.*)'/.exec(prefetchText({}))?.[1] ?? assert.fail()
    assert.deepEqual((await configWith(offered)).prefetch?.kinds, ['DaemonSet', 'StatefulSet'])
    assert.doesNotMatch((await render('--set', offered)).stdout, /deployments\/scale/)
    const { stdout } = await render('--set', 'prefetch.enabled=true')
    assert.match(stdout, /\[deployments\/scale\], verbs: \[get\]/)
  })

  it('with externalIP, advertises one address for a Node that has no other', async () => {
    for (const host of ['192.0.2.7', '2001:db8::7']) {
      const { p2p } = await configWith('externalIP=true', { NODE_IP: host, NODE_EXTERNAL_IP: host })
      assert.deepEqual(advertisedEndpoints(p2p.listen, p2p.advertise), [{ host, port: 5001 }])
    }
  })

  it('updates two pods at a time unless the values specify a strategy', async () => {
    const limitWith = async (values: string) =>
      /maxUnavailable: (.*)/.exec((await render('--set', values)).stdout)?.[1]
    assert.equal(await limitWith('resolveTags=false'), '2')
    assert.equal(await limitWith('updateStrategy.rollingUpdate.maxUnavailable=10%'), '10%')
    assert.equal(await limitWith('updateStrategy.type=OnDelete'), undefined)
  })

  it('enables lazy pulls with one value, beside other transfer settings', async () => {
    const { transfer } = await configWith('lazyPulls=true,config.transfer.stripeWidth=2')
    assert.deepEqual([transfer?.lazyPulls, transfer?.stripeWidth], [true, 2])
  })

  it('passes keepUsed and the keep rules to the nodes', async () => {
    const { keepUsed, keep } = await configWith(
      'keepUsed.enabled=true,keepUsed.budget=2Gi,config.keep[0].images=r.test,config.keep[0].copies=3',
    )
    assert.partialDeepStrictEqual(keepUsed, { copies: 2, budget: { bytes: 2 ** 31 } })
    assert.deepEqual(keep?.rules, [{ images: 'r.test', copies: 3 }])
    assert.equal((await configWith('keepUsed.evictionPercent=95')).diskLimits.eviction, 95)
  })

  it('rejects a misspelt key, and reports a missing value', async () => {
    const misspelt = await render('--set', 'podMonitorr.enabled=true')
    assert.match(misspelt.stderr, /podMonitorr/)
    const bare = await run('template', 'starling', chart, '--set', 'trust.existingSecret=a')
    assert.match(bare.stderr, /image\.repository is required/)
  })

  it('rejects values that the nodes would reject, with Helm 3 and 4', async () => {
    const helm3 = await findOrFetch('helm3')
    const mistakes = {
      'private=Auto': /private/,
      'public.import=true': /import/,
      'public.repositories={nginx}': /repositories/,
      'config.log.level=verbose': /level/,
      'config.flightPatience=1h': /flightPatience/,
      'excludeReferences={(?!a)b}': /excludeReferences/,
      'trust.certificates=kubelet,config.transfer.mode=auto': /transfer\.mode/,
      'ports.health=5002': /ports/,
      'config.trust.dir=/srv': /config\.trust/,
      'config.embedded-registry=true': /embedded-registry/,
      'config.transfer.stallTimeout=1s,config.registry.stallTimeout=1s': /stallTimeout/,
    }
    for (const program of [helm, helm3].flatMap((found) => ('path' in found ? [found.path] : []))) {
      for (const [value, named] of Object.entries(mistakes)) {
        const { code, stderr } = await runToEnd(program, ['template', chart, ...given, '--set', value])
        assert.equal(code, 1, value)
        assert.match(stderr, named)
      }
    }
  })

  it('renders no keys, but a Job that may only create their Secret', async () => {
    const { stdout } = await render('--set', 'trust.existingSecret=')
    const secrets = parse(stdout).filter(({ kind }) => kind === 'Secret')
    assert.deepEqual(
      secrets.map(({ metadata }) => metadata.name),
      ['starling'],
    )
    const rules = ['list', 'get', 'create', 'list'].map((verb) => `verbs: [${verb}]`)
    assert.deepEqual(stdout.match(/kind: Job|verbs: .*\]/g), [...rules, 'kind: Job'])
    // A Job that deletes itself fails `helm --wait` during a slow rollout.
    assert.doesNotMatch(stdout, /ttlSecondsAfterFinished/)
  })

  const kubeletMounts = {
    kubeadm: ['/etc/kubernetes/pki/ca.crt', '/var/lib/kubelet/pki'],
    k3s: ['/var/lib/rancher/k3s/agent'],
    rke2: ['/var/lib/rancher/rke2/agent'],
  }
  for (const [name, paths] of Object.entries(kubeletMounts)) {
    it(`with the kubelet certificates of ${name}, mounts them and the PSK, but no CA key`, async () => {
      const preset = name === 'kubeadm' ? [] : ['--values', join(chart, 'presets', `${name}.yaml`)]
      const manifests = parse((await render('--set', 'trust.certificates=kubelet', ...preset)).stdout)
      const text =
        manifests.find(({ stringData }) => stringData !== undefined)?.stringData?.['config.yaml'] ?? ''
      const config = parseConfig(text, '/config.yaml', { hostname: 'pod', variables, role: 'agent' })
      assert.equal(
        mirrorUrl(config.registry.listen),
        `https://${name === 'kubeadm' ? '[2001:db8::7]' : '127.0.0.1'}:5002`,
      )
      const { psk, ...files } = config.trustKubelet ?? assert.fail()
      for (const file of Object.values(files))
        assert.ok(paths.includes(file) || paths.includes(dirname(file)), file)
      const volumes = manifests.find(({ kind }) => kind === 'DaemonSet')?.spec?.template?.spec.volumes ?? []
      const mounted = volumes.flatMap(({ name, hostPath }) =>
        name.startsWith('kubelet') ? [hostPath?.path] : [],
      )
      assert.deepEqual(mounted, paths)
      assert.deepEqual(volumes.find(({ name }) => name === 'authority')?.secret?.items, [
        { key: 'psk', path: basename(psk) },
      ])
    })
  }

  it('gives the Job a new name whenever it changes, because a Job is immutable', async () => {
    const nameWith = async (values: string) =>
      parse((await render('--set', `trust.existingSecret=,${values}`)).stdout).find(
        ({ kind }) => kind === 'Job',
      )?.metadata.name
    const first = await nameWith('image.tag=a')
    assert.equal(await nameWith('image.tag=a,resolveTags=false'), first)
    assert.notEqual(await nameWith('image.tag=b'), first)
  })

  it('rejects kubelet certificates on EKS, unless a client certificate is specified', async () => {
    const onEks = (values: string) => render('--kube-version', 'v1.33.5-eks-3025e55', '--set', values)
    assert.equal((await onEks('trust.certificates=self-issued')).code, 0)
    assert.match((await onEks('trust.certificates=kubelet')).stderr, /EKS/)
    assert.equal((await onEks('trust.certificates=kubelet,trust.kubelet.clientCert=/pki/own.pem')).code, 0)
  })

  it('takes the {} of --set as a registry without settings', async () => {
    const { stdout } = await render('--set', 'mirrors.a\\.test={},registryConfigs.a\\.test={}')
    const text = parse(stdout).find(({ stringData }) => stringData)?.stringData?.['registries.yaml'] ?? ''
    const { mirrors, hosts, warnings } = parseRegistries(text, 'registries.yaml')
    assert.deepEqual([mirrors.names, Object.keys(hosts), warnings], [['a.test'], ['a.test'], []])
  })

  it('replaces its pods only when a startup-only key changes', async () => {
    const atStart: Readonly<Record<string, string>> = {
      node: 'node.zone=b',
      dataDir: 'dataDir=/srv',
      trustAuthority: 'trust.authority=/srv',
      ops: 'ops.listen=127.0.0.1:5005',
      health: 'health.metrics=false',
      log: 'log.level=debug',
      metrics: 'metrics.spegelNames=true',
      shutdownGraceMs: 'shutdownGrace=1s',
      boot: 'boot.port=5005',
    }
    // The role is set on the command line, trustKubelet also changes the pod's volumes, and the chart rejects server.
    const all = Object.keys(atStart).concat('role', 'trustKubelet', 'join')
    assert.deepEqual(all.sort(), [...keysByEffect('next start')].sort())
    const podWith = async (...args: string[]) =>
      parse((await render(...args)).stdout).find(({ kind }) => kind === 'DaemonSet')?.spec?.template
    const before = await podWith()
    for (const change of Object.values(atStart))
      assert.notDeepEqual(await podWith('--set', `config.${change}`), before, change)
    const followed =
      'config.transfer.upload.atOnce=3,config.p2p.udp=false,resolveTags=false,mirrors.a\\.test.endpoint={}'
    assert.deepEqual(await podWith('--set', followed), before)
  })

  it('creates a quota for the system priority class, which some clusters require, but not for a custom class', async () => {
    const quotas = async (...args: string[]) =>
      parse((await render(...args)).stdout).filter(({ kind }) => kind === 'ResourceQuota').length
    assert.equal(await quotas(), 1)
    assert.equal(await quotas('--set', 'priorityClassName=mirrors'), 0)
  })

  it('creates monitors and alerts only if their CRDs exist', async () => {
    const wanted = ['--set=podMonitor.enabled=true,serviceMonitor.enabled=true,prometheusRule.enabled=true']
    const kinds = ['PodMonitor', 'PrometheusRule', 'ServiceMonitor']
    const known = kinds.flatMap((kind) => ['--api-versions', `monitoring.coreos.com/v1/${kind}`])
    const monitorsOf = async (...args: readonly string[]) =>
      parse((await render(...wanted, ...args)).stdout).flatMap(({ kind }) =>
        kinds.includes(kind) ? [kind] : [],
      )
    assert.deepEqual(await monitorsOf(), [])
    assert.deepEqual(await monitorsOf(...known), kinds)
  })

  it('supports a namespace override, extra init containers, and a vertical autoscaler if its CRD exists', async () => {
    const values = [
      'namespaceOverride=mirrors',
      'extraInitContainers[0].name=wait',
      'hostCAs=false,public.duringOutage=false',
      'verticalPodAutoscaler.enabled=true',
    ]
    const kind = 'VerticalPodAutoscaler'
    const { stdout, stderr } = await render(
      ...['--set', values.join(','), '--api-versions', `autoscaling.k8s.io/v1/${kind}`],
    )
    const made = parse(stdout)
    assert.deepEqual([...new Set(made.map(({ metadata }) => metadata.namespace))], ['mirrors'], stderr)
    assert.match(stdout, /- starling-nodes:5001/)
    const pod = made.find(({ spec }) => spec?.template !== undefined)?.spec?.template?.spec
    assert.deepEqual(pod?.initContainers, [{ name: 'wait' }])
    assert.ok(made.some((manifest) => manifest.kind === kind))
    assert.doesNotMatch((await render('--set', values.join(','))).stdout, new RegExp(kind))
  })

  it('grants only the API permissions that the enabled features need', async () => {
    assert.doesNotMatch(
      (await render('--set', 'peersFromApi=false,public.duringOutage=false')).stdout,
      /rbac|automountServiceAccountToken: true/,
    )
    assert.deepEqual((await render()).stdout.match(/resources: \[.*\]/g), [
      'resources: [pods], verbs: [list]',
      'resources: [namespaces], verbs: [get]',
      'resources: [endpointslices], verbs: [list]',
    ])
    const prefetching = (await render('--set', 'public.duringOutage=false,prefetch.enabled=true')).stdout
    assert.doesNotMatch(prefetching, /resources: \[namespaces\]/)
    assert.deepEqual(
      (await render('--set', 'public.duringOutage=false')).stdout.match(/ClusterRole|resources: \[.*\]/g),
      ['resources: [endpointslices], verbs: [list]'],
    )
    const zones = (await render('--set', 'zoneFromNode=true,peersFromApi=false,public.duringOutage=false'))
      .stdout
    assert.deepEqual(zones.match(/verbs: .*\]|kind: Validating/g), ['verbs: [get]'])
    const taint = (await render('--set', 'startupTaint=example.com/wait,tolerations=null')).stdout
    assert.match(taint, /--startup-taint=example\.com\/wait\n/)
    assert.match(taint, /taint\.key != 'example\.com\/wait'/)
    assert.match(taint, /tolerations:\s+- key: example\.com\/wait\s+operator: Exists/)
  })

  it('reads the zone from the Node if there is a startup taint, unless zones are disabled', async () => {
    const zoneArguments = async (values: string) =>
      (await render('--set', values)).stdout.match(/--zone-label=[^"]*|--startup-taint=/g)
    assert.deepEqual(await zoneArguments('startupTaint=true'), [
      '--startup-taint=',
      '--zone-label=topology.kubernetes.io/zone',
    ])
    assert.deepEqual(await zoneArguments('startupTaint=true,zoneLabel='), ['--startup-taint='])
  })

  it('rejects a startup taint that the admission policy could not restrict', async () => {
    const old = await render('--set', 'startupTaint=true', '--kube-version', '1.29.5')
    assert.match(old.stderr, /requires Kubernetes 1\.30/)
    for (const key of ["it's", 'wait:NoSchedule', 'true']) {
      assert.match((await render('--set-string', `startupTaint=${key}`)).stderr, /startupTaint/, key)
    }
  })

  it('includes the Grafana dashboard unchanged', async () => {
    const made = parse((await render('--set', 'dashboard.enabled=true')).stdout)
    const text = made.find(({ kind }) => kind === 'ConfigMap')?.data?.['starling.json'] ?? ''
    const file = readFileSync(join(projectDir, 'deploy', 'grafana', 'starling.json'), 'utf8')
    assert.deepEqual(JSON.parse(text), JSON.parse(file))
  })

  it('matches the manifests in deploy/kustomize', async () => {
    assert.equal(readFileSync(kustomizeFile, 'utf8'), (await render()).stdout)
  })
})
