import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import type { OpsClient } from '../../../lib/adapters/ops-client/client.ts'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { formatReference, parseReference } from '../../../lib/base/core/reference.ts'
import { archiveNames } from '../../../lib/images/export/archive-names.ts'
import type { CliContext } from '../../../lib/tools/cli/context.ts'
import { imagesInUse, listedImages, referencesInUse } from '../../../lib/tools/cli/export-selection.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const [a, b, c] = ['a', 'b', 'c'].map((letter) => `sha256:${letter.repeat(64)}`)

async function read(content: string | Buffer): Promise<string[]> {
  await using dir = await tempFolder('list')
  await writeFile(join(dir.path, 'list'), content)
  return (await listedImages([join(dir.path, 'list')], {} as CliContext)).map(formatReference)
}

it('reads a list as people save it, and manifests', async () => {
  const images = ['r.test:5000/app:1', `r.test/db:2@${a}`]
  const pod = { kind: 'Pod', spec: { containers: images.map((image) => ({ image })) } }
  for (const content of [
    images.join(' '),
    images.map((image) => `    image: ${image}\n`).join(''),
    `\uFEFF# images: two\r\n${images[0]}  # first\r\n\r\n\t${images[1]}`,
    Buffer.from(`\uFEFF${images.join('\r\n')}`, 'utf16le'),
    JSON.stringify({ kind: 'List', items: [pod] }, null, 2),
    `# a pod\nkind: Pod\nspec: ${JSON.stringify(pod.spec)}`,
  ])
    assert.deepEqual(await read(content), images)
})

it('rejects an empty list, and names the line of an invalid image', async () => {
  await assert.rejects(read('# none\n'), { code: 'USAGE' })
  await assert.rejects(
    read('a:1\nb::1'),
    (error: { position?: { line?: number } }) => error.position?.line === 2,
  )
})

it('gives tag@digest its tag, unless another image has it', () => {
  const references = [
    `r.test/x:1@${a}`,
    `r.test/x:1@${b}`,
    `r.test/x:2@${a}`,
    `r.test/x:3@${b}`,
    'r.test/x:3',
    `r.test/s:1@${c}`,
  ]
  assert.deepEqual(Object.fromEntries(archiveNames(['r.test/s:1'], references.map(parseReference))), {
    'r.test/s:1': [],
    [`r.test/x@${a}`]: ['r.test/x:1', 'r.test/x:2'],
    [`r.test/x@${b}`]: [],
    'r.test/x:3': [],
    [`r.test/s@${c}`]: [],
  })
})

it('lists the builds in use, each tag first with the build that a pull would get', () => {
  const build = (tag: string, digest = '', more = {}) =>
    ({
      reference: `r.test/x:${tag}`,
      registry: 'r.test',
      repository: 'x',
      tag,
      digest,
      inUse: true,
      ...more,
    }) as ImageView
  const images = [
    build('1', a, { withoutRegistry: { reason: 'tag-disputed' }, kept: { lastUsedAt: '2026-03-02' } }),
    build('1', b, { kept: { lastUsedAt: '2026-03-01' } }),
    build('2', c, { inUse: undefined }),
    build('', c),
  ]
  assert.deepEqual(referencesInUse(images).map(formatReference), [
    `r.test/x@${c}`,
    `r.test/x:1@${b}`,
    `r.test/x:1@${a}`,
  ])
})

it('requests an image in use that has no holder, and names each one that is not shared', async () => {
  const items = [
    { reference: 'r.test/x:1', registry: 'r.test', repository: 'x', tag: '1', digest: a, inUse: true },
  ]
  const notReady = [
    { reference: 'r.test/x:1', reason: 'private' },
    { reference: 'r.test/lost:1', reason: 'no-holder' },
    { reference: 'other.test/y:1', reason: 'not-mirrored' },
    { reference: 'localhost/x:1', reason: 'loopback' },
    { reference: 'an excluded image (sha256:bbbb)', reason: 'excluded' },
  ]
  const node = {
    listImages: async () => ({ total: 1, items }),
    outage: async () => ({ notReady }),
  } as unknown as OpsClient
  const notes: string[] = []
  const references = await imagesInUse(node, { note: (line) => notes.push(line) })
  assert.deepEqual(references.map(formatReference), [`r.test/x:1@${a}`, 'r.test/lost:1'])
  assert.deepEqual(
    notReady.filter(({ reference }) => notes.join().includes(reference)),
    notReady.slice(2),
  )
  assert.equal(notes.length, 1)
})

it('selects only the running builds, and warns about a lost image and an unresponsive node', async () => {
  const build = { reference: 'r.test/x:1', registry: 'r.test', repository: 'x', tag: '1', inUse: true }
  const node = {
    listImages: async () => ({
      total: 2,
      items: [
        { ...build, digest: a },
        { ...build, digest: b, running: true },
      ],
    }),
    outage: async () => ({
      unreportedNodes: 1,
      notReady: [{ reference: 'r.test/lost:1', reason: 'no-holder' }],
    }),
  } as unknown as OpsClient
  const notes: string[] = []
  const references = await imagesInUse(node, { note: (line) => notes.push(line) }, 'running')
  assert.deepEqual([references.map(formatReference), notes.length], [[`r.test/x:1@${b}`], 2])
})

it('gives an image in use both names of Docker Hub', async () => {
  const build = {
    reference: 'docker.io/a/x:1',
    registry: 'docker.io',
    repository: 'a/x',
    tag: '1',
    inUse: true,
  }
  const items = [a, b].map((digest) => ({ ...build, digest }))
  const node = {
    listImages: async () => ({ total: 2, items }),
    outage: async () => ({ notReady: [] }),
  } as unknown as OpsClient
  assert.deepEqual(Object.fromEntries(archiveNames([], await imagesInUse(node, { note() {} }))), {
    [`docker.io/a/x@${a}`]: [
      `registry-1.docker.io/a/x@${a}`,
      'docker.io/a/x:1',
      'registry-1.docker.io/a/x:1',
    ],
    [`docker.io/a/x@${b}`]: [`registry-1.docker.io/a/x@${b}`],
  })
})
