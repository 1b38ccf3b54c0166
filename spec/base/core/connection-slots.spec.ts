import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ConnectionSlots, freshMs } from '../../../lib/base/core/connection-slots.ts'

function makeSlots(...open: string[]) {
  let nowMs = 0
  const slots = new ConnectionSlots<string>(open.length, { monotonicMs: () => nowMs, wallMs: () => nowMs })
  for (const name of open) assert.equal(slots.entered(name), undefined)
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
  assert.deepEqual([slots.entered('d'), slots.entered('e')], ['b', 'c'])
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
  assert.equal(slots.entered('b'), 'a')
})

it('a connection without a first request stays only while it is fresh', () => {
  const { slots, pass } = makeSlots('a')
  pass(freshMs - 1)
  assert.equal(slots.isFull, true)
  pass(1)
  assert.equal(slots.entered('b'), 'a')
})

it('a handshake that ends at a full listener is refused, and takes no slot', () => {
  const { slots, request } = makeSlots('a')
  assert.equal(slots.entered('b'), 'b')
  for (const name of ['b', 'a']) request(name)()
  assert.equal(slots.entered('c'), 'a')
})

it('the client that has been stalled for the longest time gives way, but only if no connection is idle', () => {
  const { slots, request } = makeSlots('a', 'b', 'c')
  for (const name of ['b', 'a']) {
    request(name)
    slots.setStalled(name, true)
  }
  request('c')()
  assert.deepEqual(
    ['d', 'e', 'f', 'g'].map((name) => slots.entered(name)),
    ['c', 'b', 'a', 'g'],
  )
})

it('below the limit, a stalled client gives way only if stalled clients have a quarter of the connections', () => {
  const slots = new ConnectionSlots<string>(8, { monotonicMs: () => 0, wallMs: () => 0 })
  const stall = (name: string) => {
    const closed = slots.entered(name)
    slots.count(name, 1)
    slots.setStalled(name, true)
    return closed
  }
  assert.deepEqual(['a', 'b', 'c', 'd'].map(stall), [undefined, undefined, 'a', 'b'])
})

it('a stall ends when its client reads again, and with its request or connection', () => {
  const { slots, request } = makeSlots('a')
  const end = request('a')
  slots.setStalled('a', true)
  assert.equal(slots.isFull, false)
  slots.setStalled('a', false)
  assert.equal(slots.isFull, true)
  slots.setStalled('a', true)
  end()
  slots.setStalled('a', true)
  request('a')
  slots.setStalled('closed', true)
  assert.equal(slots.isFull, true)
})

it('a closed connection frees its slot, even if its request ends later', () => {
  const { slots, request } = makeSlots('a')
  const end = request('a')
  slots.left('a')
  end()
  assert.deepEqual([slots.isFull, slots.inUse, slots.entered('b')], [false, 0, undefined])
})
