import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { tempFolder } from '../temp-folder.ts'
import { mutated } from './mutants.ts'
import { tracedWiring, wiringMutantsOf } from './wiring.ts'

const source = `export function wire(stack, log, a, b) {
  stack.start(a, b)
  log.info({ a }, 'started')
  return stack.create('name', {
    a,
    onStop: () => stack.stop(),
  })
}`
const mutants = wiringMutantsOf(source)
const dropped = mutants.map(({ start, end }) => source.slice(start, end).replace(/\s+/g, ' '))
const load = async (text: string) => (await import(`data:text/javascript,${encodeURIComponent(text)}`)).wire

/** The calls that the source makes, without stopping anything. */
async function callsOf(text: string): Promise<unknown[]> {
  const calls: unknown[] = []
  const stack = {
    start: (...services: unknown[]) => calls.push(services),
    create: (_name: string, options = {}) => calls.push(Object.keys(options)),
  }
  const wire = await load(text)
  wire(stack, { info() {} }, 'a', 'b')
  return calls
}

it('finds each call, service, argument and option, but not those of the log', () => {
  assert.deepEqual(dropped, [
    'stack.start(a, b)',
    'a',
    'b',
    '{ a, onStop: () => stack.stop(), }',
    'a',
    'onStop: () => stack.stop()',
    'stack.stop()',
  ])
})

it('a mutant drops only its part, and moves no line', async () => {
  const texts = mutants.map((mutant) => mutated(source, mutant))
  const [services, options] = [
    ['a', 'b'],
    ['a', 'onStop'],
  ]
  assert.deepEqual(await Array.fromAsync(texts, callsOf), [
    [options],
    [['b'], options],
    [['a'], options],
    [services, []],
    [services, ['onStop']],
    [services, ['a']],
    [services, options],
  ])
  for (const text of texts) assert.equal(text.split('\n').length, source.split('\n').length)
})

it('the traced source behaves alike, and records the mutants that it reaches', async () => {
  await using dir = await tempFolder('trace')
  const file = join(dir.path, 'trace')
  assert.deepEqual(await callsOf(tracedWiring(source, mutants, file)), await callsOf(source))
  assert.equal(readFileSync(file, 'utf8'), '0 1 2 3 4 5 ')
})
