import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsClient } from '../../../lib/adapters/ops-client/client.ts'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { checkAgainst, type Description } from '../../support/open-api.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { fakeNodeView } from './fake-node-view.ts'
import { ask } from './http.ts'
import { recordingLog } from './recording-log.ts'

let folder: TempFolder
let server: OpsServer
let socketPath = ''
const get = (path: string) => ask({ socketPath, path })

before(async () => {
  folder = await tempFolder('openapi')
  socketPath = join(folder.path, 'ops.sock')
  server = createOpsServer({ view: fakeNodeView(), socket: socketPath, log: recordingLog() })
  await server.start()
})

after(async () => {
  await server.stop()
  await folder[Symbol.asyncDispose]()
})

describe('the OpenAPI document', () => {
  it('defines each schema once and has no dangling references', async () => {
    const description = JSON.parse((await get('/api/v1/openapi.json')).body) as Description
    assert.equal(description.openapi, '3.1.0')
    const wanted = JSON.stringify(description).matchAll(/"#\/components\/schemas\/(\w+)"/g)
    const names = new Set([...wanted].map(([, name]) => name))
    assert.deepEqual([...names].sort(), Object.keys(description.components.schemas).sort())
  })

  it('detects unknown and missing fields', async () => {
    const { answer: check } = checkAgainst(
      JSON.parse((await get('/api/v1/openapi.json')).body) as Description,
    )
    const ready = { ready: true, reasons: [] }
    assert.deepEqual(check('/readyz', ready), [])
    assert.match(check('/readyz', { ...ready, more: 1 }).join(), /more/)
    assert.match(check('/readyz', { ready: true }).join(), /reasons/)
    assert.match(check('/readyz', { ...ready, ready: 'yes' }).join(), /boolean/)
  })
})

describe('lists of the ops API', () => {
  it('are complete by default, and paginated with a total count given a limit', async () => {
    for (const list of ['peers', 'images']) {
      const whole = await get(`/api/v1/${list}`)
      const part = await get(`/api/v1/${list}?limit=1&offset=1`)
      assert.deepEqual(
        [whole, part].map(({ headers }) => headers['x-total-count']),
        ['2', '2'],
      )
      assert.deepEqual(
        [whole, part].map(({ body }) => (JSON.parse(body) as unknown[]).length),
        [2, 1],
      )
    }
  })

  it('can be paginated through the client', async () => {
    const client = createOpsClient(socketPath)
    const { total, items } = await client.listPeers({ limit: 1, search: 'node', state: 'alive' })
    assert.deepEqual([total, items.length, items[0]?.name], [2, 1, 'node-1'])
    assert.equal((await client.listImages({})).items.length, 2)
  })

  for (const query of ['limit=0', 'limit=all', 'limit=1e3', 'offset=-1', 'state=well', 'search=a&search=b']) {
    it(`refuse ${query}`, async () => {
      const answer = await get(`/api/v1/peers?${query}`)
      assert.equal(answer.status, 400)
      assert.match(answer.body, new RegExp(query.split('=')[0] ?? ''))
    })
  }
})
