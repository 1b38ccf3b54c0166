import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { containerdLines } from '../../../lib/adapters/containerd-config/containerd-results.ts'
import { removedSettings } from '../../../lib/base/config/removed-settings.ts'
import { adviseFor } from '../../../lib/base/core/advice.ts'
import { mirrorBypassed, warning, wrong } from '../../../lib/base/core/check-line.ts'
import { valuesText } from '../../../lib/tools/cli/installer/text.ts'
import { droppedRegistries } from '../../../lib/tools/cluster-installer/plan/mirror-values.ts'
import { inspectionRequest, planInstall } from '../../../lib/tools/cluster-installer/plan/plan.ts'
import {
  blockSettingOf,
  type ChartValues,
  withRemovalMarks,
} from '../../../lib/tools/cluster-installer/plan/values.ts'
import { errorWith } from '../../support/errors.ts'
import { fc } from '../../support/fast-check.ts'
import {
  chart,
  codes,
  embedded,
  factsOf,
  healthy,
  nodeWith,
  pathsIn,
  plan,
  program,
  release,
} from './plan-facts.ts'

adviseFor({ namespace: 'starling' })

describe('the plan of a new installation', () => {
  it("protects private images, trusts the nodes' CAs and avoids the embedded mirror's port", () => {
    const { values, effective, problems, warnings } = plan([{}, {}])
    assert.partialDeepStrictEqual(effective, {
      private: 'credentials',
      resolveTags: 'current',
      keepUsed: { enabled: true },
      hostCAs: true,
      program,
      ports: { p2p: 5011 },
    })
    assert.deepEqual([problems, warnings, values.mirrors], [[], [], { '*': {} }])
  })

  it('recognizes each distribution by its Nodes', () => {
    const samples = {
      k3s: { kubeletVersion: 'v1.34.1+k3s1' },
      rke2: { kubeletVersion: 'v1.34.1+rke2r1' },
      k0s: { kubeletVersion: 'v1.34.1+k0s' },
      talos: { osImage: 'Talos (v1.11.0)' },
      bottlerocket: { kubeletVersion: 'v1.33.5-eks-3025e55', osImage: 'Bottlerocket OS 1.49.0' },
      eks: { kubeletVersion: 'v1.33.5-eks-3025e55' },
      gke: { kubeletVersion: 'v1.34.1-gke.1829001' },
    }
    assert.deepEqual(Object.keys(samples).sort(), Object.keys(chart.presets).sort())
    for (const [name, info] of Object.entries(samples))
      assert.partialDeepStrictEqual(plan([], { nodes: [nodeWith(info)] }), {
        distribution: name,
        values: chart.presets[name],
      })
  })

  it('moves every path of the preset to the actual data directory', () => {
    const { values, problems } = plan([{ paths: pathsIn('/mnt/$& "a"') }])
    assert.doesNotMatch(JSON.stringify(values), /rancher/)
    assert.partialDeepStrictEqual(values.trust, { kubelet: { serverCa: '/mnt/$& "a"/agent/server-ca.crt' } })
    assert.deepEqual(problems, [])
  })

  it('disables mount propagation if any node cannot provide it', () => {
    assert.equal(plan([{}, { isSocketMountShared: false }]).effective.containerd?.mountPropagation, 'None')
  })

  it('names each node that would not work', () => {
    const restart = { what: 'config_path', ...warning('CONTAINERD_RESTART_REQUIRED', '', mirrorBypassed) }
    const nodes = [
      {},
      { takenPorts: ['UDP 5011', 'UDP 5002'] },
      { containerd: [restart] },
      { version: '1.2.2' },
      { paths: pathsIn('/srv') },
    ]
    assert.deepEqual(plan(nodes).values.skippedNodes, ['n1', 'n2', 'n3', 'n4'])
    assert.deepEqual(codes(plan(nodes).warnings), [
      'n1 PORT_UNAVAILABLE',
      'n2 CONTAINERD_RESTART_REQUIRED',
      'n3 IMAGE_VERSION',
      'n4 PATHS_DIFFER',
      'n4 PATHS_DIFFER',
    ])
  })

  it("prefers the operator's values, and inspects their ports", () => {
    const given = {
      private: ['a.test'],
      hostCAs: false,
      ports: { p2p: 7000 },
      mirrors: { 'a.test': {} },
      config: { 'disable-default-endpoint': false },
    }
    const facts = factsOf([{ registries: [embedded('docker.io', true)] }], { given })
    const { values, warnings } = planInstall(facts)
    for (const [key, value] of Object.entries(given)) assert.deepEqual(values[key], value)
    assert.deepEqual(codes(warnings), ['n0 POLICY_DIFFERS', 'n0 POLICY_DIFFERS'])
    assert.ok(inspectionRequest(facts).ports.includes(7000))
  })

  it("copies none of the nodes' policy, and its command keeps each block that needs the embedded mirror", async () => {
    const names = ['*', 'a.test', 'b.test:5000', 'index.docker.io']
    const file = fc
      .tuple(fc.constantFrom(...names), fc.boolean(), fc.boolean())
      .map((args) => embedded(...args))
    const node = fc.uniqueArray(file, { selector: ({ name }) => name })
    const property = fc.property(fc.array(node, { minLength: 1, maxLength: 3 }), (files) => {
      const nodes = files.map((registries) => ({ registries }))
      const { values, warnings } = plan(nodes)
      assert.deepEqual(values, plan(nodes.map(() => ({}))).values)
      assert.deepEqual(
        [values.mirrors, values.registryConfigs, blockSettingOf(values)],
        [{ '*': {} }, undefined, undefined],
      )
      // Without the embedded mirror, K3s writes only the files that have an endpoint.
      const lost = files.map((before) => {
        const after = before.filter(({ hasEndpoint }) => hasEndpoint)
        const fileOf = (name: string) => after.find((own) => own.name === name)
        return before.filter(({ name, isBlocked }) => isBlocked && !(fileOf(name) ?? fileOf('*'))?.isBlocked)
      })
      assert.deepEqual(
        codes(warnings),
        lost.flatMap((own, index) => (own.length > 0 ? `n${index} POLICY_DIFFERS` : [])),
      )
      const blockedRegistries =
        /blockedRegistries=\{(.*)\}/.exec(warnings[0]?.detail ?? '')?.[1]?.split(',') ?? []
      assert.deepEqual(new Set(blockedRegistries), new Set(lost.flat().map(({ name }) => name)))
      assert.deepEqual(plan(nodes, { given: { config: { blockedRegistries } } }).warnings, [])
    })
    await fc.assert(property, { numRuns: 300 })
  })
})

describe('the plan of an upgrade', () => {
  const own = { image: { repository: 'localhost/starling', tag: 'old' } }

  const copied = {
    mirrors: { 'docker.io': {}, 'a.test': {} },
    registryConfigs: { 'a.test': {} },
    config: { 'disable-default-registry-endpoint': true },
  }
  const upgrade = (values: ChartValues, set: ChartValues = {}) =>
    plan([{}], { release: release('0.14.0', values), given: withRemovalMarks(set, set) })

  it("keeps the release's policy", () => {
    assert.partialDeepStrictEqual(upgrade(copied).values, copied)
    assert.deepEqual(upgrade(copied, { mirrors: { 'b.test': {} } }).blockedRegistries, [
      'b.test',
      'docker.io',
    ])
  })

  it('keeps the other registries of a new installation when one mirror is added and removed', () => {
    const one = { mirrors: { 'a.test': { endpoint: ['https://cache.test'] } } }
    const added = upgrade(plan([{}]).values, one).values
    assert.deepEqual(added.mirrors, { '*': {}, ...one.mirrors })
    assert.deepEqual(plan([{}], { given: one, addsMirrors: true }).values.mirrors, added.mirrors)
    assert.deepEqual(upgrade(added, { mirrors: { 'a.test': null } }).values.mirrors, { '*': {} })
    const only = { mirrors: { ...one.mirrors, '*': null } }
    assert.deepEqual(upgrade(added, only).values.mirrors, one.mirrors)
    assert.deepEqual(
      plan([{}], { given: withRemovalMarks(only, only), addsMirrors: true }).values.mirrors,
      one.mirrors,
    )
  })

  it('lists each registry that it would stop sharing', () => {
    const dropped = (before: ChartValues, set: ChartValues) =>
      droppedRegistries(release('0.9.0', before), upgrade(before, set).values)
    assert.deepEqual(dropped({}, { mirrors: { 'a.test': {} } }), ['*'])
    assert.deepEqual(dropped({}, { mirrors: null }), ['*'])
    assert.deepEqual(dropped(copied, { mirrors: { 'a.test': null } }), ['a.test'])
    assert.deepEqual(dropped(copied, { mirrors: { 'a.test': null, '*': {} } }), [])
    assert.deepEqual(dropped(copied, {}), [])
    const edited = { ...release('0.9.0', copied), written: { image: '', registries: ['a.test', 'b.test'] } }
    assert.deepEqual(droppedRegistries(edited, copied), ['b.test'])
  })

  it('removes a key that --set gives the value null, and never shares more as a result', () => {
    const { values, blockedRegistries } = upgrade(copied, {
      mirrors: { 'a.test': null },
      config: { 'disable-default-registry-endpoint': null },
    })
    assert.deepEqual([values.mirrors, values.config, blockedRegistries], [{ 'docker.io': {} }, {}, []])
    assert.equal(upgrade(values, { mirrors: { 'docker.io': null } }).values.mirrors, null)
    assert.equal(upgrade({ mirrors: null }, { mirrors: { 'a.test': null } }).values.mirrors, null)
    assert.deepEqual(upgrade({}, { mirrors: { 'a.test': null } }).values.mirrors, {})
  })

  it('adopts each default for which the release has no value, and keeps its ports', () => {
    const safe = {
      private: 'credentials',
      resolveTags: 'current',
      hostCAs: true,
      keepUsed: { enabled: true },
      public: { duringOutage: 'namespaces' },
    }
    for (const values of [{}, { private: '', resolveTags: '' }])
      assert.partialDeepStrictEqual(upgrade(values).effective, { ...safe, ports: { p2p: 5001 } })
    const chosen = {
      private: [],
      resolveTags: true,
      hostCAs: false,
      keepUsed: { enabled: false },
      public: { duringOutage: false },
    }
    const { values } = upgrade(chosen)
    for (const [key, value] of Object.entries(chosen)) assert.deepEqual(values[key], value)
  })

  it("gives the plain listener its platform's endpoints, and no permission to list pods", () => {
    const nodes = [nodeWith({ kubeletVersion: 'v1.34.1-gke.1829001' })]
    const listener = { containerd: { manageHosts: false }, ports: { plain: 5004 } }
    const { values } = plan([], { nodes, release: release('0.14.0', listener) })
    assert.deepEqual(
      [values.public, values.registryEndpoints],
      [{ duringOutage: false }, chart.presets.gke?.registryEndpoints],
    )
    const managed = plan([], { nodes, given: { containerd: { manageHosts: true } } }).values
    assert.deepEqual([managed.public, managed.registryEndpoints], [undefined, undefined])
  })

  it('deletes "*" without a value beside other registries, so that it shares no more than before', () => {
    const values = { mirrors: { '*': null, 'a.test': null } }
    for (const given of [{}, values])
      assert.deepEqual(plan([{}], { release: release('0.14.0', values), given }).values.mirrors, {
        'a.test': null,
      })
    assert.deepEqual(upgrade(values, { mirrors: { '*': {} } }).values.mirrors, { '*': {}, 'a.test': null })
    assert.deepEqual(upgrade({ mirrors: { '*': null } }).values.mirrors, { '*': null })
  })

  it('refuses each removed setting, until --set deletes it', () => {
    for (const { key, value, replacement } of removedSettings) {
      const path = key.split('.')
      const paths = [path, ...(key === 'resolveTags' ? [[key, 'docker.io']] : [])]
      for (const at of paths.flatMap((one) => [
        ['config', ...one],
        ...(key in chart.defaults ? [one] : []),
      ])) {
        const valuesWith = (leaf: unknown) =>
          at.reduceRight((inner, name) => ({ [name]: inner }), leaf) as ChartValues
        const option = `${at.map((name) => name.replace('.', '\\.')).join('.')}=null`
        const before = valuesWith(value ?? 'any')
        assert.throws(() => upgrade(before), errorWith({ code: 'USAGE', values: [replacement, option] }))
        assert.doesNotMatch(
          JSON.stringify(upgrade(before, valuesWith(null)).values),
          new RegExp(`"${at.at(-1)}":`),
        )
      }
    }
  })

  it('keeps an image that the operator has chosen', () => {
    const { values } = plan([{}], { release: release('0.14.0', own) })
    assert.deepEqual([values.image, values.program], [own.image, undefined])
    const retagged = plan([{}], { release: release('0.14.0', own), given: { image: { tag: 'new' } } })
    assert.deepEqual(retagged.values.image, { ...own.image, tag: 'new' })
    const replaced = upgrade({ ...own, ports: { p2p: 5011 } }, { image: { repository: '' } })
    assert.deepEqual([replaced.values.program, codes(replaced.warnings)], [program, ['IMAGE_REPLACED']])
  })
})

it('the values of a dry run hide credentials', () => {
  const text = valuesText({
    registryConfigs: { 'a.test': { auth: { username: 'me', password: 'hunter2' } } },
    mirrors: { 'b.test': { endpoint: ['https://me:hunter2@cache.test'] } },
    extraEnv: [{ name: 'HTTPS_PROXY', value: 'hunter2' }],
  })
  assert.doesNotMatch(text, /hunter2/)
  assert.match(text, /HTTPS_PROXY.*cache\.test.*a\.test/s)
})

it('spells the chart value for a key of config.yaml or registries.yaml', () => {
  const given = { transfer: { metered: true }, certsDir: '/a', configs: { 'r.test': { auth: {} } } }
  const values = ['config.transfer.metered', 'containerd.certsDir', 'registryConfigs.r\\.test.auth']
  assert.throws(() => plan([{}], { given }), errorWith({ code: 'USAGE', values }))
})

it('warns about a value that config overrides', () => {
  const facts = {
    given: { resolveTags: 'current' },
    release: release('0.10.0', { config: { resolveTags: true } }),
  }
  assert.deepEqual(codes(plan([{}], facts).warnings), ['CONFIG_INEFFECTIVE'])
})

describe('the plan for stock nodes', () => {
  it('turns on retainLayers only if a node discards layers, and the operator has not refused it', () => {
    const nodes = [{}, { discardsLayers: true }]
    assert.equal(plan([{}, {}]).effective.retainLayers, false)
    assert.equal(plan(nodes).values.retainLayers, true)
    assert.equal(plan(nodes, { release: release('0.11.0', {}) }).values.retainLayers, true)
    assert.equal(plan(nodes, { given: { retainLayers: false } }).values.retainLayers, false)
    assert.equal(inspectionRequest(factsOf([])).retainLayers, true)
    for (const given of [{ retainLayers: false }, { config: { retainLayers: false } }])
      assert.equal(inspectionRequest(factsOf([], { given })).retainLayers, false)
  })

  it('only warns if the operator turns retainLayers off', () => {
    const containerd = [{ what: 'unpacked layers', ...wrong('LAYERS_DISCARDED', '', 'not-shared') }]
    const { problems, warnings } = plan([{ discardsLayers: true, containerd }], {
      given: { retainLayers: false },
    })
    assert.deepEqual([codes(problems), codes(warnings)], [[], ['n0 LAYERS_DISCARDED']])
  })

  it("keeps the settings in Docker's certs.d if containerd reads them", () => {
    assert.partialDeepStrictEqual(plan([{}, { readsDockerCerts: true }]).values.containerd, {
      dockerCerts: true,
    })
  })

  it('stops a new release, but no upgrade, while a refresh of MicroK8s would move certs.d', () => {
    const nodeIn = (dir: string) => {
      const certsDir = `/var/snap/microk8s/${dir}/certs.d`
      const files = [
        { path: 'containerd.toml', content: { plugins: { cri: { registry: { config_path: certsDir } } } } },
      ]
      const containerd = containerdLines({ files, version: [1, 7], templates: [], certsDir, place: 'pod' })
      return [{ paths: { ...healthy.paths, certsDir }, containerd }]
    }
    assert.deepEqual(codes(plan(nodeIn('7665/args')).problems), ['n0 CONFIG_PATH_UNCERTAIN'])
    const upgrade = plan(nodeIn('7665/args'), { release: release('0.11.0', { ports: { p2p: 5011 } }) })
    assert.deepEqual([codes(upgrade.problems), codes(upgrade.warnings)], [[], ['n0 CONFIG_PATH_UNCERTAIN']])
    assert.deepEqual(plan(nodeIn('common/registries')).problems, [])
  })
})
