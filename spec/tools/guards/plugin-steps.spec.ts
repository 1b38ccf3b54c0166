// The plugin's own decisions in `import` and `remove`, and its distrust of a pod's results.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { keyOf } from '../../../lib/base/archive/import-entries.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import {
  type FakeSteps,
  holdingOf,
  imported,
  importedEverywhere,
  importedName,
  runWithSteps,
} from './fake-steps.ts'
import { typeAtPrompts } from './scene.ts'

/** Replaces the responses of some steps, by their name or by `NODE: NAME`. */
const except =
  (responses: Readonly<Record<string, object | string>>): FakeSteps =>
  (step, node) =>
    responses[`${node}: ${step}`] ?? responses[step] ?? importedEverywhere(step, node)
const surveyOf = (...holdings: readonly object[]) => ({ result: { holdings } })
const entriesOf = (...entries: readonly object[]) => ({ result: { entries, nowMs: 1000 } })
const digests = [imported.digest]
const repository = 'registry.test/app'

describe('remove', () => {
  it("ends an import on every node and in the ConfigMap, with the node's time", async (t) => {
    const { requests } = await runWithSteps(t, importedEverywhere, 'remove', importedName, '--yes')
    const entry = { name: importedName, revision: 1000 }
    const request = { ended: [{ entry, digests }], deleted: [{ image: importedName, digests }] }
    assert.deepEqual(
      ['a: delete', 'b: delete', 'record'].map((key) => requests.get(key)),
      [request, request, { [keyOf(entry)]: JSON.stringify(entry) }],
    )
  })

  it('deletes nothing, and needs no confirmation, with --keep-image', async (t) => {
    const { requests } = await runWithSteps(t, importedEverywhere, 'remove', importedName, '--keep-image')
    const entry = { name: importedName, revision: 1000, keepsImage: true }
    assert.deepEqual(requests.get('b: delete'), { ended: [{ entry, digests }], deleted: [] })
  })

  it('changes only one node with --node, and confirms only for the last copy', async (t) => {
    const prompts = typeAtPrompts(t)
    const args = ['remove', importedName, '--node=b']
    const { requests, changes } = await runWithSteps(t, importedEverywhere, ...args)
    assert.deepEqual([changes, prompts], [['b: delete'], []])
    assert.deepEqual(requests.get('b: delete'), { ended: [], deleted: [{ image: importedName, digests }] })
    const last = await runWithSteps(
      t,
      except({ 'a: survey': surveyOf(holdingOf(importedName, false)) }),
      ...args,
    )
    assert.deepEqual([last.code, last.changes, prompts.length], [1, [], 1])
  })

  it('confirms the end of an import whose copies are unreachable, but not the removal of a pulled image', async (t) => {
    const prompts = typeAtPrompts(t)
    const unreachable = await runWithSteps(t, except({ survey: surveyOf() }), 'remove', importedName)
    assert.deepEqual([unreachable.changes, prompts.length], [[], 1])
    const pulled = except({ entries: entriesOf(), survey: surveyOf(holdingOf(importedName, false)) })
    const { changes } = await runWithSteps(t, pulled, 'remove', importedName)
    assert.deepEqual([changes, prompts.length], [['a: delete', 'b: delete'], 1])
  })

  it('deletes nothing on a node whose copies it has not seen', async (t) => {
    const { code, changes } = await runWithSteps(
      t,
      except({ 'b: survey': 'EOF' }),
      'remove',
      importedName,
      '--yes',
    )
    assert.deepEqual([code, changes], [1, ['a: delete', 'record']])
  })

  const other = { ...imported, name: 'registry.test/other:1' }
  const sibling = { ...imported, name: `${repository}:2`, digest: fakeDigest('2') }
  const replaced = { ...imported, digest: fakeDigest('old'), revision: 1 }
  const [build, foreignBuild] = [`${repository}@${imported.digest}`, `registry.test/other@${imported.digest}`]
  for (const [line, expected] of [
    [importedName, [importedName]],
    [`${repository} --all-tags`, [importedName, sibling.name]],
    [`${importedName} --all-builds`, [build, importedName]],
    [`${repository} --all-builds`, [build, importedName, sibling.name]],
    [build, [build, importedName]],
    [`${repository}@${replaced.digest}`, [`${repository}@${replaced.digest}`]],
  ] as const)
    it(`selects only the images of ${line.slice(0, 40)}, whatever the nodes report`, async (t) => {
      const steps = except({
        entries: entriesOf(imported, other, sibling, replaced),
        survey: surveyOf(
          ...[importedName, other.name, sibling.name, build, foreignBuild].map((name) => holdingOf(name)),
        ),
      })
      const { requests } = await runWithSteps(t, steps, 'remove', ...line.split(' '), '--yes')
      const { deleted } = Object(requests.get('a: delete'))
      assert.deepEqual(
        deleted.map(({ image }: { image: string }) => image),
        expected,
      )
    })

  for (const [code, ...args] of [
    [2, importedName, '--all-tags'],
    [2, build, '--all-builds'],
    [1, 'registry.test/unknown', '--all-tags'],
    [1, 'registry.test/unknown', '--keep-image'],
  ] as const)
    it(`refuses ${args.join(' ').slice(-40)}`, async (t) => {
      const outcome = await runWithSteps(t, importedEverywhere, 'remove', ...args, '--yes')
      assert.deepEqual([outcome.code, outcome.changes], [code, []])
    })

  it('searches the nodes for other builds only with --all-builds, and otherwise keeps the name', async (t) => {
    const steps = except({ entries: entriesOf(), survey: surveyOf(holdingOf(importedName, false)) })
    for (const options of [[], ['--all-builds']]) {
      const { code, requests } = await runWithSteps(t, steps, 'remove', importedName, ...options)
      assert.deepEqual(
        [code, requests.get('a: survey'), requests.get('a: delete')],
        [
          0,
          { images: [importedName], allBuilds: options.map(() => importedName) },
          { ended: [], deleted: [{ image: importedName, digests }] },
        ],
      )
    }
  })

  it("reports each image's own holders, without a node that failed, and advises --yes without a terminal", async (t) => {
    const empty = { ...holdingOf(importedName), stored: [] }
    const steps = except({
      'a: survey': surveyOf(holdingOf(importedName), holdingOf(other.name, false)),
      'b: survey': surveyOf(empty, holdingOf(other.name, false)),
      'b: delete': 'EOF',
    })
    const reportOf = async (option: string) => {
      const args = ['remove', importedName, other.name, option, '--output=json']
      const { images, missed } = JSON.parse((await runWithSteps(t, steps, ...args)).stdout)
      return [...images.map(({ nodes, kept }: Record<string, string[]>) => [nodes, kept]), missed]
    }
    assert.deepEqual(await reportOf('--dry-run'), [[['a'], []], [['a', 'b'], []], []])
    assert.deepEqual(await reportOf('--yes'), [[['a'], []], [['a'], []], ['b']])
    t.mock.getter(process, 'stdin', () => ({ isTTY: false }))
    const { output } = await runWithSteps(t, steps, 'remove', importedName)
    assert.match(output, /last copies are on a\n.*add --yes/)
  })
})

describe('import', () => {
  const repair = ['import', '--repair']

  it("shows a pod's refusal with its exit code, and records nothing", async (t) => {
    const steps = except({ plan: { error: { code: 'USAGE', lines: ['refused\u001b[2J', 'the fix'] } } })
    const { code, output, changes } = await runWithSteps(t, steps, ...repair)
    assert.deepEqual([code, output, changes], [2, 'starling: refused\ufffd[2J\nstarling: the fix\n', []])
  })

  for (const [title, result] of [
    ['an invalid entry', { added: [{ name: '../x', revision: 1 }], placed: [] }],
    [
      'a removal as a build',
      { added: [], placed: [{ build: { name: importedName, revision: 1 }, nodes: [] }] },
    ],
  ] as const)
    it(`passes on nothing from a plan with ${title}`, async (t) => {
      const { code, requests } = await runWithSteps(t, except({ plan: { result } }), ...repair)
      assert.deepEqual([code, [...requests.keys()]], [1, ['a: plan']])
    })

  it('fails if a node keeps another build under the name, and does not wait for its copy', async (t) => {
    const steps = except({ apply: { result: { outdated: [importedName], failure: 'the disk is full' } } })
    const { code, output, requests } = await runWithSteps(t, steps, ...repair)
    assert.deepEqual([code, Object(requests.get('a: finish')).missed], [1, ['b']])
    assert.match(output, /the disk is full\n.* still names another build on b\n/)
  })

  it('records its entries although Ctrl-C arrives during the plan', async (t) => {
    const steps: FakeSteps = (step, node) => {
      if (step === 'plan') process.listeners('SIGINT').at(-2)?.('SIGINT')
      return importedEverywhere(step, node)
    }
    assert.partialDeepStrictEqual(await runWithSteps(t, steps, ...repair), { code: 130, changes: ['record'] })
  })
})

for (const args of [
  ['import', import.meta.filename],
  ['remove', importedName, '--yes'],
])
  it(`${args[0]} advises an upgrade of the pods of 0.16.0`, async (t) => {
    const steps = (step: string) => `starling: unknown command '${step}'; see starling plugin --help`
    const { code, output } = await runWithSteps(t, steps, ...args, '-n', 'mirror')
    assert.equal(code, 1)
    assert.match(output, /^starling: .* upgrade first with kubectl starling install -n mirror,.*\n$/)
  })
