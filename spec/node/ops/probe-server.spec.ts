import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { it } from 'node:test'
import { createProbeServer } from '../../../lib/node/ops/probe-server.ts'
import { fakeNodeView } from './fake-node-view.ts'
import { recordingLog } from './recording-log.ts'

it('serves only probes and, if enabled, metrics over plain HTTP', async () => {
  let ready = { ready: false, reasons: ['the store is still being listed'], starting: true }
  const view = { ready: () => ready, metrics: fakeNodeView().metrics }
  const ask = async (port: number, path: string, method = 'GET') => {
    const answer = await fetch(`http://127.0.12.7:${port}${path}`, {
      method,
      headers: { connection: 'close' },
    })
    return [answer.status, await answer.text()] as const
  }
  const listen = (port: number) => ({ host: '127.0.12.7', port })
  const plain = createProbeServer({ view, listen: listen(23_501), metrics: false, log: recordingLog() })
  const full = createProbeServer({ view, listen: listen(23_502), metrics: true, log: recordingLog() })
  await plain.start()
  await full.start()
  try {
    assert.equal((await ask(23_501, '/healthz'))[0], 200)
    assert.deepEqual(await ask(23_501, '/readyz'), [503, JSON.stringify(ready)])
    assert.equal((await ask(23_501, '/healthz?started'))[0], 503)
    ready = { ready: false, reasons: ['the store is not connected'], starting: false }
    assert.equal((await ask(23_501, '/healthz?started'))[0], 200)
    ready = { ready: true, reasons: [], starting: false }
    assert.equal((await ask(23_501, '/readyz?verbose'))[0], 200)
    assert.equal((await ask(23_501, '/metrics'))[0], 404)
    assert.match((await ask(23_502, '/metrics'))[1], /starling/)
    assert.equal((await ask(23_502, '/api/v1/status'))[0], 404)
    assert.equal((await ask(23_502, '/metrics', 'POST'))[0], 405)
    const taken = createProbeServer({ view, listen: listen(23_501), metrics: false, log: recordingLog() })
    await assert.rejects(taken.start(), { code: 'PORT_IN_USE', message: /health\.listen/ })
  } finally {
    await plain.stop()
    await full.stop()
  }
})

it('serves probes despite many idle connections', async () => {
  const listen = { host: '127.0.12.7', port: 23_503 }
  const server = createProbeServer({ view: fakeNodeView(), listen, metrics: false, log: recordingLog() })
  await server.start()
  const silent = Array.from({ length: 600 }, () => connect(listen).on('error', () => {}))
  try {
    await Promise.all(silent.map((socket) => new Promise((resolve) => socket.once('connect', resolve))))
    const signal = AbortSignal.timeout(1_500)
    assert.equal((await fetch(`http://127.0.12.7:${listen.port}/healthz`, { signal })).status, 200)
  } finally {
    for (const socket of silent) socket.destroy()
    await server.stop()
  }
})
