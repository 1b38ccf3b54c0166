import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { findSocket } from '../../../lib/tools/cli/find-node.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe('the socket of a node whose configuration is invalid', () => {
  for (const mistake of ['private: Auto', 'bootstarp: []', 'node: [', 'node: {name: $' + '{UNSET}}']) {
    it(`is found despite ${mistake}, but only if it exists`, async () => {
      await using dir = await tempFolder('socket')
      const [config, socket] = [join(dir.path, 'config.yaml'), join(dir.path, 'ops.sock')]
      await writeFile(config, `ops: {socket: ops.sock}\n${mistake}\n`)
      await assert.rejects(findSocket({ config }), { code: 'CONFIG_INVALID' })
      await writeFile(socket, '')
      assert.equal(await findSocket({ config }), socket)
    })
  }
})
