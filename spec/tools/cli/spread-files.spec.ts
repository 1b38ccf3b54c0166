import assert from 'node:assert/strict'
import { mkdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { readManifests } from '../../../lib/images/spread/manifest-files.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { runCliWith } from './run-cli.ts'

const pod = (...images: readonly string[]) =>
  JSON.stringify({
    kind: 'Pod',
    metadata: { name: 'app' },
    spec: { containers: images.map((image) => ({ image })) },
  })

test('spread --dry-run lists the images of every input without a node', async () => {
  await using directory = await tempFolder()
  await writeFile(join(directory.path, 'a.yaml'), pod('r.test/a:1', 'auto'))
  await writeFile(join(directory.path, 'b.yaml'), pod('r.test/b:1'))
  const args = 'spread r.test/c:1 -f a.yaml -f b.yaml --dry-run -o json'.split(' ')
  const { code, stdout, stderr } = await runCliWith({ cwd: directory.path }, ...args)
  assert.equal(code, 0, stderr)
  assert.deepEqual(JSON.parse(stdout), {
    images: [
      { image: 'r.test/c:1', source: 'command line' },
      { image: 'r.test/a:1', source: 'a.yaml:1 Pod/app' },
      { image: 'r.test/b:1', source: 'b.yaml:1 Pod/app' },
    ],
    skipped: [{ image: 'auto', source: 'a.yaml:1 Pod/app', reason: 'a placeholder' }],
  })
})

test('spread -f accepts directories, patterns and comma-separated lists', async () => {
  await using directory = await tempFolder()
  const { path } = directory
  await mkdir(join(path, 'sub'))
  for (const name of ['b.yml', 'a.json', 'README.md', 'sub/c.yaml'])
    await writeFile(join(path, name), pod('a'))
  const filesOf = async (input: string, recursive = false) =>
    (await readManifests([input], { recursive })).map(({ file }) => file.slice(path.length + 1))
  assert.deepEqual(await filesOf(path), ['a.json', 'b.yml'])
  assert.deepEqual(await filesOf(path, true), ['a.json', 'b.yml', 'sub/c.yaml'])
  assert.deepEqual(await filesOf(`${path}/*.yml,${path}/sub`), ['b.yml', 'sub/c.yaml'])
  await assert.rejects(filesOf(`${path}/missing.yaml`), /does not exist/)
})

test('spread -f names the file that is too large, or has too many images or none', async () => {
  await using directory = await tempFolder()
  const { path } = directory
  await writeFile(join(path, 'many.yaml'), pod(...Array.from({ length: 5000 }, (_, n) => `r.test/a:${n}`)))
  await writeFile(join(path, 'none.yaml'), pod('auto'))
  await writeFile(join(path, 'huge.yaml'), '')
  await truncate(join(path, 'huge.yaml'), 1_500_000_000)
  for (const [file, message] of [
    ['many.yaml', /many\.yaml.*\b5000\b.*\b200\b/],
    ['huge.yaml', /huge\.yaml.*limit of 32 MiB/],
    ['none.yaml', /warning: .*"auto".*\nstarling: .*none\.yaml/s],
  ] as const) {
    const { code, stderr } = await runCliWith({ cwd: path }, 'spread', '-f', file)
    assert.match(stderr, message)
    assert.equal(code, 2)
  }
})
