import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { parseManifests } from '../../../lib/images/spread/manifest-files.ts'
import { type AsPodsOptions, printPrePullPods } from '../../../lib/tools/cli/spread-pods.ts'
import { assertMentions, errorWith } from '../../support/errors.ts'
import { fc } from '../../support/fast-check.ts'
import { runCli } from '../../tools/cli/run-cli.ts'

const helperImage = 'registry.test/starling:1'
const image = 'registry.test/app:2'
const required = 'requiredDuringSchedulingIgnoredDuringExecution'

function workload(pod: object = {}, metadata: object = {}) {
  const template = { metadata: { labels: { team: 'checkout' } }, spec: { containers: [{ image }], ...pod } }
  return { kind: 'Deployment', metadata: { name: 'app', ...metadata }, spec: { template } }
}

function render(objects: readonly object[], options: Partial<AsPodsOptions> = {}) {
  const [written, warnings]: [string[], string[]] = [[], []]
  printPrePullPods(
    [],
    parseManifests(JSON.stringify({ kind: 'List', items: objects }), 'app.json'),
    { asPods: true, helperImage, output: 'table', ...options },
    { write: (text) => written.push(text), note: (line) => warnings.push(line), setExitCode() {} },
  )
  const text = written.join('')
  const manifests = parseAllDocuments(text, { version: '1.1' }).map((document) => document.toJS())
  const names: string[] = manifests.map(({ metadata }) => metadata.name)
  return { text, warnings, manifests, names, pod: manifests[0].spec.template.spec }
}

describe('spread --as-pods', () => {
  it("keeps the workload's namespace, credentials and placement", () => {
    const kept = {
      serviceAccountName: 'shop',
      imagePullSecrets: [{ name: 'pull' }],
      nodeSelector: { 'kubernetes.io/os': 'linux', on: 'yes', size: '1e3' },
      tolerations: [{ key: 'spot', effect: 'NoExecute', tolerationSeconds: 5 }],
      affinity: {
        nodeAffinity: {
          [required]: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'ssd', operator: 'Exists' }] }] },
        },
      },
      runtimeClassName: 'kata',
    }
    const { manifests, pod, warnings } = render([workload(kept, { namespace: 'team' })])
    assert.partialDeepStrictEqual(manifests, [
      { kind: 'DaemonSet', metadata: { name: 'app-images', namespace: 'team' } },
    ])
    assert.partialDeepStrictEqual(pod, { ...kept, automountServiceAccountToken: false })
    assert.deepEqual(warnings, [])
  })

  it("omits the workload's labels, commands, environment, volumes and privileges", () => {
    const container = {
      image,
      args: ['migrate'],
      env: [{ name: 'PASSWORD' }],
      securityContext: { privileged: true },
    }
    const extras = { hostNetwork: true, volumes: [{ hostPath: {} }], affinity: { podAffinity: {} } }
    const { text, pod } = render([workload({ containers: [container], ...extras })])
    assert.doesNotMatch(text, /checkout|migrate|PASSWORD|privileged|hostNetwork|hostPath|podAffinity/)
    assert.deepEqual(pod.containers[0].command, ['/.starling/pause'])
  })

  it('tolerates GPU nodes without requesting a GPU, and warns if nothing else selects them', () => {
    const containers = [{ image, resources: { limits: { 'nvidia.com/gpu': 1, cpu: 8 } } }]
    const { pod, warnings } = render([workload({ containers })])
    assert.deepEqual(pod.tolerations, [{ key: 'nvidia.com/gpu', operator: 'Exists', effect: 'NoSchedule' }])
    assert.doesNotMatch(JSON.stringify(pod.containers), /nvidia/)
    assertMentions(warnings.join(), 'app-images', 'nvidia.com/gpu')
    assert.deepEqual(render([workload({ containers, nodeSelector: { pool: 'gpu' } })]).warnings, [])
  })

  it('pulls each image once, including those of init containers and image volumes', () => {
    const { pod } = render([
      workload({
        initContainers: [{ image: 'init:1' }, { image }],
        containers: [{ image, imagePullPolicy: 'Always' }],
        volumes: [{ image: { reference: 'model:1' } }],
      }),
    ])
    assert.equal(pod.containers.length, 3)
    assert.partialDeepStrictEqual(pod.containers, [
      { image: 'init:1' },
      { image, imagePullPolicy: 'Always' },
      { image: helperImage, volumeMounts: [{ name: 'image-3' }] },
    ])
    assert.deepEqual(pod.volumes[1], { name: 'image-3', image: { reference: 'model:1' } })
  })

  it('finds pod templates in any kind, and gives each a distinct name', () => {
    const { metadata, spec } = workload()
    const { names } = render([
      { kind: 'Pod', metadata, spec: spec.template.spec },
      { kind: 'CronJob', metadata, spec: { jobTemplate: { spec } } },
      {
        kind: 'RayCluster',
        metadata: { name: 'ray' },
        spec: { headGroupSpec: spec, workerGroupSpecs: [spec] },
      },
    ])
    assert.deepEqual(names, ['app-images', 'app-images-2', 'ray-images', 'ray-images-2'])
  })

  it('warns about every image that it skips', () => {
    const { warnings, names, pod } = render([
      workload({
        containers: [{ image }, { image: 'auto' }, { image: 'local:1', imagePullPolicy: 'Never' }],
      }),
      workload({ os: { name: 'windows' }, containers: [{ image: 'iis:1' }] }),
      { kind: 'Prometheus', spec: { image: 'prometheus:3' } },
    ])
    assert.deepEqual([names.length, pod.containers.length], [1, 1])
    assert.deepEqual(
      Array.from(warnings.join().matchAll(/"(.*?)"/g), ([, name]) => name),
      ['local:1', 'iis:1', 'prometheus:3', 'auto'],
    )
  })

  it('applies --zone and --node to every alternative of the node affinity', () => {
    const pools = ['x', 'y'].map((key) => ({ key, operator: 'Exists' }))
    const nodeSelectorTerms = pools.map((pool) => ({ matchExpressions: [pool] }))
    const options = { zone: ['a', 'b'], node: ['n1', 'n2'] }
    const { pod } = render(
      [workload({ affinity: { nodeAffinity: { [required]: { nodeSelectorTerms } } } })],
      options,
    )
    const expected = pools.flatMap((pool) =>
      options.node.map((name) => ({
        matchExpressions: [
          pool,
          { key: 'topology.kubernetes.io/zone', operator: 'In', values: options.zone },
        ],
        matchFields: [{ key: 'metadata.name', operator: 'In', values: [name] }],
      })),
    )
    assert.deepEqual(pod.affinity.nodeAffinity[required].nodeSelectorTerms, expected)
  })

  it('produces valid, distinct names and does not crash on malformed fields', async () => {
    const field = fc.constantFrom(
      'affinity',
      'tolerations',
      'nodeSelector',
      'nodeName',
      'volumes',
      'initContainers',
    )
    const pod = fc.dictionary(field, fc.jsonValue({ maxDepth: 2 }))
    await fc.assert(
      fc.property(fc.string({ maxLength: 253, size: 'max' }), pod, (name, fields) => {
        const { names } = render([workload(fields, { name }), workload({}, { name: `${name}.` })], {
          copies: 2,
        })
        assert.equal(new Set(names).size, 2)
        for (const made of names) assert.match(made, /^[a-z0-9][a-z0-9-]{0,61}[a-z0-9]$/)
      }),
      { seed: 1, numRuns: 50 },
    )
  })

  it('rejects unusable input', () => {
    assert.throws(() => render([{ kind: 'Service' }]), /found no image/)
    assert.throws(
      () => render(Array(101).fill(workload())),
      errorWith({ code: 'USAGE', values: ['101', '100'] }),
    )
    assert.throws(() => render([workload()], { helperImage: 'not an image' }), { code: 'REFERENCE_INVALID' })
    assert.throws(
      () => render([workload()], { asPods: false }),
      errorWith({ code: 'USAGE', values: ['--as-pods', '--helper-image'] }),
    )
  })

  it('runs without a node, and rejects options that pods cannot honour', async () => {
    const command = ['spread', image, '--as-pods', '--helper-image', helperImage]
    const { stdout } = await runCli(...command, '--copies', '3', '--output', 'json')
    assert.partialDeepStrictEqual(JSON.parse(stdout).items, [{ kind: 'Deployment', spec: { replicas: 3 } }])
    const refused = await runCli(...command, '--rate', '1MiB/s')
    assert.equal(refused.code, 2)
    assert.match(refused.stderr, /--as-pods.*--rate/)
  })
})
