import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsServer } from '../../../lib/node/ops/server.ts'
import { projectDir } from '../../support/project.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { fakeNodeView } from './fake-node-view.ts'
import { ask } from './http.ts'
import { recordingLog } from './recording-log.ts'

const files = readdirSync(join(projectDir, 'lib', 'node', 'ops', 'page')).filter(
  (name) => !name.endsWith('.ts'),
)
const maxSentBytes = 150 * 1024

describe('the dashboard page', () => {
  let folder: TempFolder
  let socketPath = ''
  let server: ReturnType<typeof createOpsServer>
  before(async () => {
    folder = await tempFolder('page')
    socketPath = join(folder.path, 'ops.sock')
    server = createOpsServer({ view: fakeNodeView(), socket: socketPath, log: recordingLog() })
    await server.start()
  })
  after(async () => {
    await server.stop()
    await folder[Symbol.asyncDispose]()
  })

  it('is served at the root with a same-origin content security policy', async () => {
    const { status, headers, body } = await ask({ socketPath, path: '/' })
    assert.equal(status, 200)
    assert.equal(headers['content-type'], 'text/html; charset=utf-8')
    const rules = String(headers['content-security-policy'])
    for (const rule of ["default-src 'none'", "connect-src 'self'", "frame-ancestors 'none'"])
      assert.ok(rules.includes(rule), rules)
    assert.doesNotMatch(rules, /unsafe|\*|https?:/)
    assert.equal(headers['referrer-policy'], 'no-referrer')
    assert.equal(headers['x-content-type-options'], 'nosniff')
    assert.equal(headers['x-frame-options'], 'DENY')
    assert.doesNotMatch(body, /<script>|<style|\sstyle=|\son[a-z]+=|https?:/)
  })

  it(`serves every referenced asset, within ${maxSentBytes / 1024} KiB in total`, async () => {
    let sentBytes = 0
    for (const name of files) {
      const { status, headers, body } = await ask({ socketPath, path: `/page/${name}` })
      assert.equal(status, 200, name)
      assert.equal(headers['x-content-type-options'], 'nosniff')
      sentBytes += Buffer.byteLength(body)
      for (const [, named = ''] of body.matchAll(/(?:from '\.|"\/page)\/([^'"]+)['"]/g))
        assert.ok(files.includes(named), `${name} names ${named}`)
    }
    assert.ok(sentBytes > 0 && sentBytes <= maxSentBytes, `${sentBytes} bytes`)
  })
})
