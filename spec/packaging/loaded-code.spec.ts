import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { builtBin } from '../support/built.ts'
import { createCluster } from '../support/cluster.ts'
import { runOrFail } from '../support/processes.ts'
import { nodeFlags } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'

test('a running node loads no code for other commands, archives or .proto files', async () => {
  await using folder = await tempFolder('loaded')
  const [hook, list] = [join(folder.path, 'hook.cjs'), join(folder.path, 'loaded')]
  writeFileSync(
    hook,
    `require('node:module').registerHooks({ load(url, context, next) {
      process.getBuiltinModule('node:fs').appendFileSync(${JSON.stringify(list)}, url + '\\n')
      return next(url, context)
    } })`,
  )
  await using _ = await createCluster({
    nodes: 1,
    bin: await builtBin(),
    nodeFlags: [...nodeFlags(), '--require', hook],
  })
  const sources = readFileSync(list, 'utf8')
    .split('\n')
    .filter((url) => url.includes('/lib/chunks/') && !url.includes('runtime'))
    .flatMap((url): string[] => {
      try {
        return JSON.parse(readFileSync(`${fileURLToPath(url)}.map`, 'utf8')).sources
      } catch {
        // A chunk that only re-exports has no source map.
        return []
      }
    })
  assert.ok(sources.some((path) => path.endsWith('lib/node/node.ts')))
  // prefetch.ts is the wiring that loads the feature once it is enabled.
  const unwanted =
    /cli\/commands\/(?!agent|server)|lib\/tools\/\w+-installer\/|lib\/images\/prefetch\/(?!prefetch\.ts)|archive\/unpack|tar-stream|proto-loader|protobufjs\/src\/parse/
  assert.deepEqual(
    sources.filter((path) => unwanted.test(path)),
    [],
  )
})

test('the schema compiler is garbage once a configuration has been read', async () => {
  const api = pathToFileURL(join(dirname(await builtBin()), '..', 'lib', 'index.js'))
  const script = `
    const { createConfig } = await import('${api}')
    const { writeHeapSnapshot } = await import('node:v8')
    createConfig({ bootstrap: ['192.0.2.1:5001'] })
    writeHeapSnapshot(process.argv[1])
    for (let pass = 0; pass < 3; pass++) await gc({ type: 'major', execution: 'async', flavor: 'last-resort' })
    writeHeapSnapshot(process.argv[2])`
  await using folder = await tempFolder('heap')
  const files = ['before', 'after'].map((name) => join(folder.path, name))
  await runOrFail(process.execPath, ['--expose-gc', '--input-type=module', '--eval', script, ...files])
  // Ajv's class is the only one with this method.
  assert.deepEqual(
    files.map((file) => readFileSync(file, 'latin1').includes('"_compileSchemaEnv"')),
    [true, false],
  )
})
