import assert from 'node:assert/strict'
import { it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { ResponseTooLargeError } from '../../../lib/adapters/kubernetes/api-client.ts'
import { startApiServer } from './api-server.ts'

it('reads compressed responses over one connection', async (test) => {
  const { state, send } = await startApiServer(test)
  for (let round = 0; round < 4; round++)
    assert.deepEqual(await send(), { status: 200, text: state.text, sizeBytes: gzipSync(state.text).length })
  assert.equal(state.clientPorts.size, 1)
})

it('repeats only a GET whose reused connection breaks, and only once', async (test) => {
  const { state, send } = await startApiServer(test)
  const outcome = async (method: 'GET' | 'POST', resets: number) => {
    Object.assign(state, { requests: 0, resets })
    return [(await send(method).catch(() => undefined))?.status, state.requests]
  }
  assert.deepEqual(await outcome('GET', 1), [undefined, 1])
  await send()
  assert.deepEqual(await outcome('POST', 1), [undefined, 1])
  assert.deepEqual(await outcome('GET', 1), [200, 2])
  await send()
  assert.deepEqual(await outcome('GET', 2), [undefined, 2])
})

it('limits the size of a response, also after its decompression', async (test) => {
  const { state, send } = await startApiServer(test)
  state.text = ' '.repeat(16 * 2 ** 20 + 1)
  for (state.compresses of [true, false]) await assert.rejects(send(), ResponseTooLargeError)
})

it('waits for a slow response on its connection, and reads one without compression', async (test) => {
  const { state, send } = await startApiServer(test)
  await send()
  Object.assign(state, { latencyMs: 700, compresses: false })
  assert.deepEqual([(await send()).text, state.requests], [state.text, 2])
})

it('rejects a corrupt response', async (test) => {
  const { state, send } = await startApiServer(test)
  state.isCorrupt = true
  await assert.rejects(send(), { code: 'Z_DATA_ERROR' })
})
