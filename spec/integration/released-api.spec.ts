import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { apiAnswers, type Shape } from '../support/api-answers.ts'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { readReleased, releasesWith } from '../support/released-fixtures.ts'
import { beyondGate } from '../support/scope.ts'
import { tempFolder } from '../support/temp-folder.ts'

/** Lists the fields that have disappeared or changed their type. A field that was null may now have any type. */
function lost(before: Shape, now: Shape | undefined, path: string): string[] {
  if (before === 'null') return now === undefined ? [`${path} is gone`] : []
  if (typeof before === 'string')
    return before === now ? [] : [`${path} was ${before}, and is ${now ?? 'gone'}`]
  if (typeof now !== 'object' || Array.isArray(before) !== Array.isArray(now))
    return [`${path} is of another kind`]
  const fields = now as Readonly<Record<string, Shape>>
  return Object.entries(before).flatMap(([name, field]) => lost(field, fields[name], `${path} ${name}`))
}

test('every released field of /api/v1 and every released metric still exists', async () => {
  const now = await apiAnswers()
  for (const release of releasesWith('api')) {
    const before = readReleased<Record<string, Shape>>(release, 'api')
    assert.deepEqual(lost(before, now, release), [])
  }
})

/** Every current value must be assignable to its type in the first release. Only error codes may be added. */
test('strict TypeScript programs that were written for the first release compile', {
  skip: beyondGate || skipWithoutReleased(),
}, async () => {
  const then = join(dirname(await releasedBin()), '..', 'lib', 'index.d.ts')
  const exported = [...(await readFile(then, 'utf8')).matchAll(/^export (type )?\{([^}]+)\}/gm)]
  const names = exported.flatMap(([, all = '', list = '']) =>
    list.split(',').flatMap((name) => (name.trim() === '' ? [] : [`${all}${name.trim()}`])),
  )
  assert.ok(names.includes('type NodeConfig') && names.includes('startNode'))
  const lines = names.map((name, index) => {
    const [of, value] = name.startsWith('type ') ? ['', name.slice(5)] : ['typeof ', name]
    const [now, before] = [`${of}Now.${value}`, `${of}Then.${value}`]
    if (value === 'ErrorCode') return `export const to${index} = (known: ${before}): ${now} => known`
    const but = value.startsWith('StarlingError') ? "['prototype']['format']" : ''
    return `export const to${index} = (given: (${now})${but}): (${before})${but} => given`
  })
  await using folder = await tempFolder('types')
  const program = [
    `import type * as Then from ${JSON.stringify(then)}`,
    `import type * as Now from ${JSON.stringify(join(projectDir, 'lib', 'index.ts'))}`,
    ...lines,
  ]
  await writeFile(join(folder.path, 'program.mts'), program.join('\n'))
  const typeRoots = [join(projectDir, 'node_modules', '@types')]
  const config = {
    extends: join(projectDir, 'tsconfig.json'),
    compilerOptions: { typeRoots },
    include: [],
    files: ['program.mts', join(projectDir, 'lib', 'base', 'archive', 'packages.d.ts')],
  }
  await writeFile(join(folder.path, 'tsconfig.json'), JSON.stringify(config))
  const { stdout } = await runToEnd(join(projectDir, 'node_modules', '.bin', 'tsc'), ['-p', folder.path])
  assert.equal(stdout, '')
})
