import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ConnectionSlots, freshMs } from '../../../lib/base/core/connection-slots.ts'

function makeSlots(...open: string[]) {
  let nowMs = 0
  const slots = new ConnectionSlots<string>(open.length, { monotonicMs: () => nowMs, wallMs: () => nowMs })
  for (const name of open) assert.deepEqual(slots.entered(name), [])
  const request = (name: string) => {
    slots.count(name, 1)
    return () => slots.count(name, -1)
  }
  return { slots, request, pass: (ms: number) => (nowMs += ms) }
}

it('the connection that has been idle for the longest time gives way', () => {
  const { slots, request } = makeSlots('a', 'b', 'c')
  for (const name of ['a', 'b', 'c', 'a']) request(name)()
  assert.equal(slots.isFull, false)
  assert.deepEqual([slots.entered('d'), slots.entered('e')], [['b'], ['c']])
  assert.equal(slots.inUse, 2)
})

it('a connection stays while any of its requests runs, however old it is', () => {
  const { slots, request, pass } = makeSlots('a')
  request('a')()
  const [endFirst, endSecond] = [request('a'), request('a')]
  pass(100 * freshMs)
  endFirst()
  assert.equal(slots.isFull, true)
  endSecond()
  assert.deepEqual(slots.entered('b'), ['a'])
})

it('a connection without a first request stays only while it is fresh', () => {
  const { slots, pass } = makeSlots('a')
  pass(freshMs - 1)
  assert.equal(slots.isFull, true)
  pass(1)
  assert.deepEqual(slots.entered('b'), ['a'])
})

it('handshakes that end together may exceed the limit, until connections become idle', () => {
  const { slots, request } = makeSlots('a')
  assert.deepEqual(slots.entered('b'), [])
  for (const name of ['a', 'b']) request(name)()
  assert.deepEqual(slots.entered('c'), ['a', 'b'])
})

it('a closed connection frees its slot, even if its request ends later', () => {
  const { slots, request } = makeSlots('a')
  const end = request('a')
  slots.left('a')
  end()
  assert.deepEqual([slots.isFull, slots.inUse, slots.entered('b')], [false, 0, []])
})
