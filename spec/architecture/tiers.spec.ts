import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { blankText } from '../support/source-text.ts'
import { readSource } from '../support/test-run/dependencies.ts'
import { findSpecs, nameOf, schedulingOf, suffixesOf, tierOf } from '../support/test-run/spec-names.ts'

const specs = findSpecs()
const textOf = (file: string) => readSource(file) ?? ''

/** Every Linux system with a clone has these. */
const basicPrograms = ['sh', '/bin/sh', 'grep', 'mkfifo', 'git']
const programStart = /\b(?:(?:spawn|execFile)(?:Sync)?|runToEnd|runOrFail|startOwned)\(\s*'([^']+)'/g
/** A test that can be skipped depends on the machine, unless only the release tier runs it. */
const skipping =
  /\bskip: (?!\(?beyondGate)|(?<=, \{\s+(?:\w+: \w+,\s+)*)skip(?=,| \})|(?<=\b(?:t|it|test|describe)\.)skip\(/
const systemHelper =
  /\b(?:findProgram|findOrFetch|isRoot|releasedBin|releasedSource|runNpm|startContainerd|startLab)\(/

/** The signs that a spec needs more than Node.js and the clone. */
function systemNeeds(text: string): string[] {
  const programs = [...text.matchAll(programStart)].map(([, program = '']) => program)
  const calls = [skipping, systemHelper]
    .filter((pattern) => pattern.test(text))
    .flatMap((pattern) => pattern.exec(blankText(text))?.[0].match(/\w+/) ?? [])
  return [...programs.filter((program) => !basicPrograms.includes(program)), ...calls]
}

describe('the path of a spec', () => {
  it('gives its tier and scheduling', () => {
    for (const [path, tier, scheduling] of [
      ['base/a', 'quick', undefined],
      ['base/release', 'quick', undefined],
      ['sim/a.gate.background', 'gate', 'background'],
      ['integration/a.long', 'gate', 'long'],
      ['integration/a.release.alone', 'release', 'alone'],
      ['packaging/a.quick', 'quick', undefined],
      ['pre-release/a', 'release', 'alone'],
    ]) {
      const file = `spec/${path}.spec.ts`
      assert.deepEqual([tierOf(file), schedulingOf(file)], [tier, scheduling], file)
    }
  })

  it('has no suffix that the runner ignores', () => {
    const isIgnored = (file: string) => (suffix: string) =>
      suffix !== tierOf(file) && suffix !== schedulingOf(file)
    assert.deepEqual(
      specs.filter((file) => suffixesOf(file).some(isIgnored(file))),
      [],
    )
  })

  it('is unique without its suffixes', () => {
    assert.deepEqual(
      specs.map(nameOf).filter((name, index, names) => names.indexOf(name) !== index),
      [],
    )
  })
})

it('a spec that runs alone begins with the reason', () => {
  const alone = specs.filter((file) => suffixesOf(file).includes('alone'))
  assert.deepEqual(
    alone.filter((file) => !textOf(file).startsWith('// Runs alone: ')),
    [],
  )
})

it('a spec of the release tier marks no test as a repetition, because the gate never runs it', () => {
  assert.deepEqual(
    specs.filter((file) => tierOf(file) === 'release' && textOf(file).includes('/support/scope.ts')),
    [],
  )
})

describe('the need for root, a system program or a download', () => {
  it('is recognized', () => {
    const start = (program: string) => `runToEnd(${`'${program}'`}, [])`
    assert.deepEqual(systemNeeds(`it('a', { skip }, () => ${start('ctr')})`), ['ctr', 'skip'])
    assert.deepEqual(systemNeeds("it('a', { skip: skipLab }, () => startLab())"), ['skip', 'startLab'])
    assert.deepEqual(systemNeeds('t.skip()'), ['skip'])
    assert.deepEqual(systemNeeds('const { clock, skip } = setUp(); skip(1000)'), [])
    assert.deepEqual(systemNeeds(`it('skip, then', { skip: beyondGate }, () => ${start('sh')})`), [])
  })

  it('keeps a spec out of the quick tier', () => {
    const problems = specs
      .filter((file) => tierOf(file) === 'quick')
      .flatMap((file) =>
        systemNeeds(textOf(file)).map((need) => `${file} uses ${need}; name it *.gate.spec.ts`),
      )
    assert.deepEqual(problems, [])
  })
})
