import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import {
  programConfigMaps,
  prunePrograms,
  storeProgram,
} from '../../../lib/tools/cluster-installer/program.ts'
import { programsInHistory } from '../../../lib/tools/cluster-installer/release.ts'
import { ClusterTools } from '../../../lib/tools/cluster-installer/tools.ts'

const programOf = (digit: string) => ({
  digest: digit.repeat(64),
  parts: ['a', 'b', 'c'].map((text) => Buffer.from(text)),
})
const [current, former] = [programOf('1'), programOf('2')]
const namesOf = (program: typeof current) =>
  programConfigMaps(program, 'starling').map(({ metadata }) => metadata.name)

function toolsWith(t: TestContext, listing: string) {
  const tools = new ClusterTools('starling', { options: [], files: [] })
  t.mock.method(tools, 'run', async () => listing)
  const { mock } = t.mock.method(tools, 'delete', async (_: string, __: readonly string[]) => {})
  return { tools, deleted: () => mock.calls.flatMap((call) => call.arguments[1]) }
}

it('a repaired part does not count as new, so a declined run leaves it to the running release', async (t) => {
  const [intact, damaged] = programConfigMaps(current, 'starling')
  const { tools, deleted } = toolsWith(t, JSON.stringify({ items: [intact, { ...damaged, binaryData: {} }] }))
  const created: string[] = []
  await storeProgram(tools, current, (names) => created.push(...names))
  assert.deepEqual([deleted(), created], [namesOf(current).slice(1, 2), namesOf(current).slice(2)])
})

it('only the programs outside the history are deleted', async (t) => {
  const { tools, deleted } = toolsWith(t, [current, former].flatMap(namesOf).join('\n'))
  await prunePrograms(tools, [current.digest])
  assert.deepEqual(deleted(), namesOf(former))
})

it('the history names the program of every revision, and fails if one is unreadable', async (t) => {
  const { tools } = toolsWith(t, '')
  const values = [former, undefined, current].map((program) => JSON.stringify(program ? { program } : null))
  t.mock.method(tools, 'helm', async (args: readonly string[]) =>
    args[0] === 'history'
      ? JSON.stringify([0, 1, 2].map((revision) => ({ revision })))
      : (values.find((_, at) => args.includes(`--revision=${at}`)) ?? assert.fail()),
  )
  const release = { name: 'starling', version: '', values: {} }
  assert.deepEqual(await programsInHistory(tools, release), [former.digest, current.digest])
  values.pop()
  await assert.rejects(programsInHistory(tools, release))
})
