import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { parseManifests } from '../../../lib/images/spread/manifest-files.ts'
import { manifestImages } from '../../../lib/images/spread/manifest-images.ts'
import { fc } from '../../support/fast-check.ts'

const pod = {
  containers: [{ name: 'app', image: 'registry.test/app:2' }],
  initContainers: [{ name: 'init', image: 'busybox' }],
  ephemeralContainers: [{ name: 'debug', image: 'registry.test/debug@sha256:'.padEnd(91, 'a') }],
  volumes: [{ name: 'model', image: { reference: 'registry.test/model:7', pullPolicy: 'IfNotPresent' } }],
}
const all = [pod.containers, pod.initContainers, pod.ephemeralContainers].flat().map(({ image }) => image)
const expected = [...all, 'registry.test/model:7']
const deployment = { apiVersion: 'apps/v1', kind: 'Deployment', spec: { template: { spec: pod } } }
const cronJob = { kind: 'CronJob', spec: { jobTemplate: { spec: { template: { spec: pod } } } } }

const scan = (text: string) => manifestImages(parseManifests(text, 'app.yaml'))
const imagesIn = (text: string) => scan(text).images.map(({ image }) => image)
const skippedIn = (text: string) => scan(text).skipped.map(({ image }) => image)
const yamlOf = (...objects: readonly object[]) => objects.map((object) => stringify(object)).join('---\n')

test('finds each image once in every format that kubectl accepts', () => {
  const forms = [
    stringify(deployment),
    JSON.stringify(deployment),
    JSON.stringify({ kind: 'List', items: [deployment, cronJob] }, undefined, 2),
    `# made by a tool\n---\n${stringify({ kind: 'ConfigMap', data: { image: '' } })}---\n${stringify(cronJob)}---\n`,
    `\ufeff${stringify(deployment).replaceAll('\n', '\r\n')}`,
    `${JSON.stringify({ note: '}"{\\' })}${JSON.stringify(deployment)}\n${JSON.stringify(cronJob)}`,
    `${JSON.stringify(deployment)}\n---\n${JSON.stringify(cronJob)}`,
    JSON.stringify(deployment).replace('{', '{"kind": "Job",\n\t').repeat(2),
    stringify(deployment, { collectionStyle: 'flow' }),
    ...[
      'labels: {app: a, app: a}',
      'a:\n- securityContext: {runAsUser: 1}\n  securityContext: {runAsUser: 2}',
      'spec: {replicas: 1, image: registry.test/app:2}',
      'a:\n- args: ["one",\n  "two"]\n  env: [\n\t{name: a,\nvalue: b}\n]\n  text: "one\n  two"',
      'a: [cat, -]#note\nb: "it\\\'s"\n---#note',
      `a: &a x\nb: [${'*a, '.repeat(500)}]`,
      'a: &a x\nb: &a y\n*a : z\nc: !!binary aGk=\nd: !custom x',
      'note: a \u2013 \u201cb\u201d\u00a0c\nreadme: |\n  ```\n  {{ x }}',
      `deep: ${'['.repeat(100)}${']'.repeat(100)}`,
    ].map((prefix) => `${prefix}\n${stringify(deployment)}`),
  ]
  for (const form of forms) assert.deepEqual(imagesIn(form), expected, form)
})

test('ignores status, data, labels and secrets', () => {
  const text = yamlOf(
    {
      kind: 'Pod',
      metadata: { labels: { image: 'shop' } },
      spec: { ...pod, nodeSelector: { image: 'gpu' } },
    },
    { kind: 'Pod', status: { containerStatuses: [{ image: 'registry.test/app:1' }] } },
    { kind: 'ConfigMap', data: { image: 'logo.png' } },
    { kind: 'Secret', data: { image: 'registry.test/hidden:1' } },
    { env: [{ name: 'IMAGE_PULL_LOGIN', value: 'user:password' }] },
  )
  assert.deepEqual(imagesIn(text), expected)
  assert.deepEqual(skippedIn(text), [])
})

test('skips and reports patterns and placeholders', () => {
  const values = ['registry.test/*', 'auto', '{{ .Values.image }}', '$(params.image)']
  const text = yamlOf(deployment, { containers: values.map((image) => ({ image })) })
  assert.deepEqual(imagesIn(text), expected)
  assert.deepEqual(skippedIn(text), values)
})

test('reports likely references that operators pass in other fields', () => {
  const args = ['--reloader=r.test/reloader:1', '--own-image=r.test/operator:1', '--listen=localhost:80']
  const text = yamlOf(
    {
      containers: [
        { args, env: [{ name: 'RELATED_IMAGE_A', value: 'worker:1' }], image: 'r.test/operator:1' },
      ],
    },
    { spec: { imageName: 'r.test/db:17', image: 'prometheus:3' } },
    { spec: { image: { repository: 'r.test/split', tag: 'v1' }, machine: { image: 'ubuntu' } } },
  )
  assert.deepEqual(imagesIn(text), ['r.test/operator:1', 'prometheus:3'])
  assert.deepEqual(skippedIn(text), [
    'r.test/reloader:1',
    'worker:1',
    'r.test/db:17',
    'r.test/split:v1',
    'ubuntu',
  ])
})

test('includes the likely references on request, but nothing incomplete', () => {
  const digest = 'sha256:'.padEnd(71, 'a')
  const text = yamlOf(
    { spec: { images: [{ name: 'busybox' }, { name: 'team/a:1', platform: 'linux/amd64' }] } },
    { note: 'team/b:1', components: [{ name: 'web', images: ['team/b:1', 'r.test/*'] }] },
    { values: { image: { registry: 'r.test', repository: 'c', tag: 17, digest } } },
    { image: { engine: { repository: 'team/d', tag: 'v1' } }, db: { image: 'team/e', version: 'v2' } },
    { args: ['--engine-image', 'team/f:1', 'user:password'], nodeSelector: 'kubernetes.io/os:linux' },
    { image: { repository: 'team/untagged' }, git: { repository: 'https://a:b@git.test/c', tag: 'v1' } },
  )
  const { images, skipped } = manifestImages(parseManifests(text, 'app.yaml'), { includeSkipped: true })
  const likely = [
    'busybox',
    'team/a:1',
    'team/b:1',
    `r.test/c:17@${digest}`,
    'team/d:v1',
    'team/e:v2',
    'team/f:1',
  ]
  assert.deepEqual(
    [images, skipped].map((all) => all.map(({ image }) => image)),
    [likely, ['team/untagged']],
  )
  assert.deepEqual([imagesIn(text), skippedIn(text)], [[], [...likely, 'team/untagged']])
})

test('selects the image that a kustomization sets, and reports the one that it replaces', () => {
  const [name, digest] = ['r.test:5000/app', 'sha256:'.padEnd(71, 'a')]
  const workload = parseManifests(
    `containers: [{image: "${name}:1"}, {image: ${name}2}]\nkind: Pod`,
    'app.yaml',
  )
  for (const [rule, result] of [
    [{ newTag: '2' }, `${name}:2`],
    [{ newTag: '1' }, `${name}:1`],
    [{ newName: 'other' }, 'other:1'],
    [{ name: `${name}:1`, digest }, `${name}@${digest}`],
    [{ newName: 'other', newTag: '2', digest }, `other:2@${digest}`],
  ] as const) {
    const text = stringify({ resources: ['../app.yaml'], images: [{ name, ...rule }] })
    const found = manifestImages([...workload, ...parseManifests(text, 'a/kustomization.yml')], {
      includeSkipped: true,
    })
    assert.deepEqual(
      found.images.map(({ image }) => image),
      [result, `${name}2`],
    )
    assert.deepEqual(
      found.skipped.map(({ image }) => image),
      result === `${name}:1` ? [] : [`${name}:1`],
    )
  }
  const reported = (fields: object) =>
    scan(yamlOf({ kind: 'Kustomization', ...fields })).kustomizations?.length
  assert.deepEqual([reported({ patches: [] }), reported({ resources: [] })], [1, undefined])
})

test('applies a kustomization only to its resources, through every overlay', () => {
  const overlay = (resource: string, newTag?: string) => ({
    resources: [resource],
    images: [{ name: 'app', newTag }],
  })
  const selected = (files: object) => {
    const base = {
      'base/pod.yaml': { kind: 'Pod', image: 'raw:1' },
      'base/kustomization.yaml': { resources: ['pod.yaml'], images: [{ name: 'raw', newName: 'app' }] },
    }
    const documents = Object.entries({ ...base, ...files }).flatMap(([file, value]) =>
      parseManifests(stringify(value), file),
    )
    return manifestImages(documents)
      .images.map(({ image }) => image)
      .sort()
      .join()
  }
  const dev = { 'dev/kustomization.yaml': overlay('../base/', '2') }
  assert.equal(selected(dev), 'app:2')
  assert.equal(selected({ ...dev, 'prod/kustomization.yaml': { resources: ['../base'] } }), 'app:1,app:2')
  assert.equal(selected({ ...dev, 'other/pod.yaml': { kind: 'Pod', image: 'app:3' } }), 'app:2,app:3')
  assert.equal(
    selected({ 'flux.yaml': { kind: 'Kustomization', spec: { images: [{ name: 'app', newTag: '4' }] } } }),
    'app:1,app:4',
  )
  assert.equal(selected({ 'base/Kustomization': overlay('.') }), 'app:1')
})

test('reports the cause and position of malformed or excessive input', () => {
  const doubling = Array.from({ length: 30 }, (_, n) => `a${n + 1}: &a${n + 1} [*a${n}, *a${n}]`)
  const cases = [
    ['kind: Pod\nimage: {{ .Values.image }}', /^app.yaml:2:8: .*unrendered template/],
    ['```yaml\nkind: Pod\n```\n', /^app.yaml:1:1: .*Markdown/],
    ['spec:\n\u00a0\u00a0image: a:1\n', /^app.yaml:2:1: .*U\+00A0/],
    ['kind:\u00a0Pod\nspec: {}\n', /^app.yaml:1:6: .*U\+00A0/],
    ['readme: |\n  ```\nspec:\n\timage: a\n', /^app.yaml:4:1: .*tab/],
    ['{"a": 1}\n{"b": ', /^app.yaml:2:1: .*not valid JSON/],
    ['kind: Pod\nspec: {image: a}\nkind: Pod\nspec: {image: b}', /^app.yaml:4:1: .*twice/],
    ['name: a\nimage: a:1\nimage: b:1', /^app.yaml:3:1: .*twice/],
    ['{"a": {"image": "a:1",\n"image" : "b:1"}}', /^app.yaml:2:1: .*twice/],
    ['{}\n{"a": {"image": "a:1"},\n"a": 1, "a": 2}', /^app.yaml:3:1: .*twice/],
    ['a: 1\na: {image: b:1}\na: 2', /^app.yaml:3:1: .*b:1/],
    ['kind: Pod\nspec: {image: a:1}\nkind: Secret', /^app.yaml:3:1: .*a:1/],
    ['image:\n  repository: a\n  tag: v1\n  tag: v2', /^app.yaml:4:3: .*a:v1/],
    ['a: 1\na: 2\n'.repeat(501), /more than 1000/],
    ['a: [b,\n---\nc: d]', /^app.yaml:2:1: /],
    ['x: &a [*a, *a]', /^app.yaml:1:.*more than 200 deep/],
    ['x: &a {<<: [*a, *a]}', /more than 200 deep/],
    ['['.repeat(100_000), /more than 200 deep/],
    ['{"a":'.repeat(100_000), /more than 200 deep/],
    [`a0: &a0 x\n${doubling.join('\n')}`, /the limit is 2000000/],
  ] as const
  for (const [text, message] of cases) {
    assert.throws(
      () => scan(text),
      (error: StarlingError) => {
        assert.match(error.format(), message)
        return true
      },
    )
  }
})

test('concatenated JSON objects survive a round trip', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.json({ maxDepth: 3 })),
      fc.constantFrom('', '\n', '\r\n '),
      (values, separator) => {
        const texts = values.map((value) => `{"spec":${value}}`)
        const parsed = parseManifests(texts.join(separator), 'app.json')
        assert.deepEqual(
          parsed.map(({ value }) => value),
          texts.map((text) => JSON.parse(text)),
        )
      },
    ),
    { seed: 1 },
  )
})

test('arbitrary text is either read or rejected with a position', async () => {
  const token = fc.constantFrom(
    ...'{}[]",\\\n\t|',
    ': ',
    '- ',
    '  ',
    '---\n',
    '&a ',
    '*a',
    '<<',
    '!x ',
    'image',
    'items',
    'a:1',
  )
  await fc.assert(
    fc.property(fc.array(token, { maxLength: 25 }), (tokens) => {
      try {
        scan(tokens.join(''))
      } catch (error) {
        assert.ok(error instanceof StarlingError && error.position?.line !== undefined, String(error))
      }
    }),
    { seed: 1, numRuns: 2000 },
  )
})
