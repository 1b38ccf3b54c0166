import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parse as parseToml } from 'smol-toml'
import { parse as parseYaml } from 'yaml'
import { wrong } from '../../../lib/base/core/check-line.ts'
import { manualStepsText } from '../../../lib/tools/cli/installer/containerd-text.ts'
import { planText } from '../../../lib/tools/cli/installer/text.ts'
import { readNode } from '../../../lib/tools/cluster-installer/plan/distribution.ts'
import type {
  InstallFacts,
  InstallFinding,
  NodeInspection,
} from '../../../lib/tools/cluster-installer/plan/facts.ts'
import { planInstall } from '../../../lib/tools/cluster-installer/plan/plan.ts'
import { newNodesText } from '../../../lib/tools/cluster-installer/plan/value-texts.ts'
import { type ChartValues, peerPortsText } from '../../../lib/tools/cluster-installer/plan/values.ts'
import { readChart } from '../../../lib/tools/cluster-installer/release.ts'

const chart = await readChart()
const program = { digest: 'a'.repeat(64), parts: 2, version: '1.2.3' }
const healthy: NodeInspection = {
  version: program.version,
  paths: { socket: '/run/c.sock', contentPath: '/content', certsDir: '/certs.d' },
  isSocketMountShared: true,
  takenPorts: [],
  registries: [],
  caFiles: [],
  containerd: [],
}
const eks = { kubeletVersion: 'v1.34.1-eks-3025e55' }
const rocket = { ...eks, osImage: 'Bottlerocket OS 1.51.0' }
const platforms: Readonly<Record<string, { nodeInfo: Record<string, string>; computeType?: string }>> = {
  linux: { nodeInfo: eks },
  rocket: { nodeInfo: rocket },
  fargate: { nodeInfo: eks, computeType: 'fargate' },
  auto: { nodeInfo: rocket, computeType: 'auto' },
  faulty: { nodeInfo: { ...eks, containerRuntimeVersion: 'containerd://2.0.2-k3s2' } },
  gke: { nodeInfo: { kubeletVersion: 'v1.34.1-gke.1829001' } },
}

/** A node's name starts with that of its platform. */
function factsOf(
  names: readonly string[],
  inspected: Record<string, Partial<NodeInspection>>,
  more = {},
): InstallFacts {
  const nodes = names.map((name) => {
    const { nodeInfo, computeType = 'ec2' } = platforms[name.replace(/\d+$/, '')] ?? assert.fail(name)
    const labels = { 'kubernetes.io/os': 'linux', 'eks.amazonaws.com/compute-type': computeType }
    return readNode({ metadata: { name, labels }, status: { nodeInfo } })
  })
  const inspections = new Map(Object.entries(inspected).map(([name, own]) => [name, { ...healthy, ...own }]))
  return {
    ...chart,
    program,
    given: {},
    release: undefined,
    nodes,
    ownPorts: new Map(),
    inspections,
    ...more,
  }
}
const codes = (findings: readonly InstallFinding[]) => findings.map(({ node, code }) => `${node} ${code}`)

function summary(...args: Parameters<typeof factsOf>) {
  const { distribution, values, usableNodes, excusedNodes, problems, warnings } = planInstall(
    factsOf(...args),
  )
  const skipped = values.skippedNodes ?? []
  return {
    distribution,
    skipped,
    usableNodes,
    excusedNodes,
    problems: codes(problems),
    warnings: codes(warnings),
  }
}
const working = { skipped: [], excusedNodes: [], problems: [] }
const manual = { given: { containerd: { manageHosts: false } } }

describe('a cluster with several platforms', () => {
  it('skips Bottlerocket beside Amazon Linux, whichever has more nodes', () => {
    for (const others of [[], ['linux2', 'linux3']])
      assert.deepEqual(summary(['rocket1', 'rocket2', 'linux1', ...others], { linux1: {} }), {
        ...working,
        distribution: 'eks',
        usableNodes: ['linux1'],
        skipped: ['rocket1', 'rocket2'],
        warnings: ['rocket1 PLATFORM_UNSUPPORTED', 'rocket2 PLATFORM_UNSUPPORTED'],
      })
  })

  it('includes both if the operator configures containerd', () => {
    const all = { linux1: {}, linux2: {}, rocket: {} }
    assert.deepEqual(summary(Object.keys(all), all, manual), {
      ...working,
      distribution: 'bottlerocket',
      usableNodes: Object.keys(all),
      warnings: [],
    })
  })

  it('takes no preset from nodes that get no pod', () => {
    assert.equal(summary(['fargate1', 'fargate2', 'rocket'], {}).distribution, 'bottlerocket')
    assert.equal(summary(['auto1', 'auto2', 'linux'], {}).distribution, 'eks')
    assert.equal(
      summary(['linux', 'rocket'], {}, { given: { skippedNodes: ['linux'] } }).distribution,
      'bottlerocket',
    )
  })

  it('takes no paths from nodes that cannot use the mirror', () => {
    const broken = {
      paths: { ...healthy.paths, certsDir: '/other' },
      containerd: [{ what: 'config_path', ...wrong('CONFIG_PATH_WRONG', '') }],
    }
    const all = { linux1: broken, linux2: broken, linux3: {} }
    assert.deepEqual(summary(Object.keys(all), all).usableNodes, ['linux3'])
  })

  it('leaves a running pod on Bottlerocket, but promises nothing there', () => {
    const running = { ownPorts: new Map([['rocket', []]]) }
    const { skipped, excusedNodes, usableNodes } = summary(
      ['linux', 'rocket'],
      { linux: {}, rocket: {} },
      running,
    )
    assert.deepEqual([skipped, excusedNodes, usableNodes], [[], ['rocket'], ['linux']])
  })

  it('skips a containerd that would lose its fallback to the registry, unless each registry is named', () => {
    const all = { linux: {}, faulty: {} }
    assert.deepEqual(summary(Object.keys(all), all).warnings, ['faulty PLATFORM_UNSUPPORTED'])
    assert.deepEqual(summary(['faulty'], {}).problems, ['faulty PLATFORM_UNSUPPORTED'])
    const named = { given: { mirrors: { 'docker.io': {} } } }
    assert.deepEqual(summary(Object.keys(all), all, named).usableNodes, Object.keys(all))
  })

  it('lists the boot port among those that must be open, if the entry is on', () => {
    const portsOf = (bootEntry: boolean, boot: number | null) =>
      peerPortsText({ bootEntry, ports: { p2p: 1, registry: 2, boot } })
        .match(/\d+/g)
        ?.join()
    const standard = `1,2,${chart.defaults.ports?.boot}`
    assert.deepEqual([portsOf(false, 3), portsOf(true, 3), portsOf(true, null)], ['1,2', '1,2,3', standard])
  })

  it('offers a boot entry for new nodes only where it works, and names its second step', () => {
    const optionsIn = (values: ChartValues) => newNodesText(values).match(/bootEntry=true|boot-config|taint/g)
    assert.deepEqual(
      [{}, { startupTaint: true }, { bootEntry: true }, { containerd: { manageHosts: false } }].map(
        optionsIn,
      ),
      [['bootEntry=true'], ['taint', 'bootEntry=true'], ['boot-config'], null],
    )
  })

  it('names the nodes without the mirror apart from the others', () => {
    const facts = factsOf(['linux1', 'linux2', 'auto'], {
      linux1: { discardsLayers: true },
      linux2: { discardsLayers: true, pullsWithSoci: true },
    })
    const text = planText(planInstall(facts), facts, { image: 'node', effect: 'start', warnings: [] }, 'ns')
    assert.match(text, /^nodes: +linux1\n.*: +auto, linux2;/m)
    assert.equal(text.match(/linux2/g)?.length, 1)
  })
})

describe('nodes that can never use the mirror', () => {
  it('stop the plan before the inspection if they are alone', () => {
    assert.deepEqual(summary(['auto', 'fargate'], {}).problems, [
      'auto PLATFORM_UNSUPPORTED',
      'fargate NODE_SKIPPED',
    ])
    const managed = { given: { containerd: { manageHosts: true } } }
    assert.deepEqual(summary(['rocket'], {}, managed).problems, ['rocket PLATFORM_UNSUPPORTED'])
  })

  it("are skipped by name only where the chart's affinity admits them", () => {
    for (const [other, skipped] of [
      ['linux', []],
      ['rocket', ['auto']],
    ] as const) {
      const plan = summary(['auto', other], { [other]: {} })
      assert.deepEqual(
        [plan.skipped, plan.problems, plan.warnings],
        [skipped, [], ['auto PLATFORM_UNSUPPORTED']],
      )
    }
  })

  it('include those with FastImagePull', () => {
    const linux1 = { pullsWithSoci: true }
    assert.deepEqual(summary(['linux1', 'linux2'], { linux1, linux2: {} }).skipped, ['linux1'])
    assert.deepEqual(summary(['linux1'], { linux1 }).problems, ['linux1 PLATFORM_UNSUPPORTED'])
  })
})

describe('the zones of the Nodes', () => {
  function planOf(zones: string, more = {}, label = 'topology.kubernetes.io/zone') {
    const facts = factsOf(
      [...zones].map((_, index) => `linux${index}`),
      {},
      more,
    )
    const nodes = facts.nodes.map((node, index) => ({
      ...node,
      labels: { ...node.labels, ...(zones[index] !== '-' && { [label]: `zone-${zones[index]}` }) },
    }))
    const plan = planInstall({ ...facts, nodes })
    const text = planText(plan, { ...facts, nodes }, { image: '', effect: 'start', warnings: [] }, '')
    const { zoneFromNode, keepUsed } = plan.effective as {
      zoneFromNode: boolean
      keepUsed: { crossZones: boolean }
    }
    return { read: zoneFromNode, crossed: keepUsed.crossZones, named: /^zones: .*zone-a.*zone-b/m.test(text) }
  }
  const unchanged = { read: false, crossed: false }

  it('are read by a new release if there are several', () => {
    assert.deepEqual(planOf('aabb'), { read: true, crossed: false, named: true })
    assert.equal(planOf('aabb', { given: { zoneLabel: 'site' } }, 'site').read, true)
    for (const zones of ['aaa', 'aa-', '--']) assert.deepEqual(planOf(zones), { ...unchanged, named: false })
  })

  it("do not cost a zone's only node the second copy of its images", () => {
    assert.deepEqual(planOf('aab'), { read: true, crossed: true, named: true })
    assert.equal(planOf('aab', { given: { keepUsed: { crossZones: false } } }).crossed, false)
  })

  it('are only offered to an existing release, or after a refusal', () => {
    const release = { name: 'starling', version: '1.2.2', values: {} }
    for (const more of [{ release }, { given: { zoneFromNode: false } }])
      assert.deepEqual(planOf('aab', more), { ...unchanged, named: true })
  })
})

describe('a platform that configures containerd itself', () => {
  const steps = (name: string, given = {}) => {
    const facts = factsOf([name], { [name]: {} }, { given })
    return manualStepsText(planInstall(facts), facts).split('\n\n')
  }
  const endpoint = 'http://127.0.0.1:5004'

  it('gets no promise and no permission for private images', () => {
    const release = {
      name: 'starling',
      version: '1.2.2',
      values: { ...chart.presets.gke, private: 'credentials', public: { duringOutage: 'namespaces' } },
    }
    for (const [name, more, isPromised] of [
      ['gke', {}, false],
      ['rocket', {}, false],
      ['gke', { release }, false],
      ['linux', {}, true],
    ] as const) {
      const facts = factsOf([name], { [name]: {} }, more)
      const plan = planInstall(facts)
      const text = planText(plan, facts, { image: 'node', effect: 'start', warnings: [] }, 'ns')
      assert.equal(/^in an outage: +private images fail/m.test(text), !isPromised)
      assert.equal(
        Object(plan.effective.public).duringOutage === 'namespaces',
        isPromised || 'release' in more,
      )
    }
  })

  it("gets the mirror's address in its own format", () => {
    assert.deepEqual(steps('linux'), [''])
    assert.partialDeepStrictEqual(parseToml(steps('rocket')[2] ?? ''), {
      settings: { 'container-registry': { mirrors: [{ registry: 'docker.io', endpoint: [endpoint] }] } },
    })
    assert.partialDeepStrictEqual(parseYaml(steps('gke', { mirrors: { 'r.test:5000': {} } })[2] ?? ''), {
      registryHosts: [{ server: 'r.test:5000', hosts: [{ host: endpoint }] }],
    })
    assert.match(steps('linux', manual.given).join(), /ports\.plain=/)
  })

  it('is asked for the endpoints that the values lack', () => {
    const mirrors = { 'docker.io': {}, 'a.test': {}, 'b.test': { endpoint: ['https://b.test'] } }
    assert.deepEqual(
      steps('gke', { mirrors })
        .join('\n')
        .match(/--set .*/g),
      ["--set 'mirrors.a\\.test.endpoint={https://a.test}'"],
    )
    assert.match(
      steps('gke', { registryEndpoints: null }).join(),
      /endpoint=\{https:\/\/mirror\.gcr\.io,https:\/\/registry-1/,
    )
  })
})
