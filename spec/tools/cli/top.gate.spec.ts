import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { TransferView } from '../../../lib/base/core/activity-view.ts'
import type { FlightView, NodeView } from '../../../lib/base/core/ops-view.ts'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { fakeNodeView, testDigest } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { skipWithout } from '../../support/requirements.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { openTerminal, starlingLine } from './on-terminal.ts'
import { runCli } from './run-cli.ts'

const mib = 2 ** 20

describe('starling top', () => {
  let folder: TempFolder
  let socket = ''
  let server: OpsServer
  let bytes = 0
  const view = fakeNodeView()
  const [told] = view.transfers().recent

  async function start(changes: Partial<NodeView> = {}): Promise<void> {
    const transfers = () => {
      bytes += mib
      const running = {
        ...told,
        state: 'running',
        from: ['node-2'],
        client: null,
        bytes,
        sizeBytes: 90 * mib,
      }
      return { running: [{ ...running, durationMs: (1000 * bytes) / mib } as TransferView], recent: [] }
    }
    const flight: FlightView = {
      registry: 'docker.io',
      digest: testDigest,
      role: 'lead',
      state: 'open',
      tree: [],
      steward: null,
      leader: 'node-1',
      parent: null,
      participants: 1,
      reachedBytes: mib,
      sizeBytes: 2 * mib,
      savedBytes: 0,
    }
    const status = () => ({ ...view.status(), flights: [flight] })
    server = createOpsServer({
      view: { ...view, status, transfers, ...changes },
      socket,
      log: recordingLog(),
    })
    await server.start()
  }

  before(async () => {
    folder = await tempFolder('top')
    socket = join(folder.path, 'ops.sock')
    await start()
  })
  after(async () => {
    await server.stop()
    await folder[Symbol.asyncDispose]()
  })

  it('prints one snapshot if the output is not a terminal', async () => {
    const { code, stdout, stderr } = await runCli('top', '--socket', socket)
    assert.deepEqual([code, stderr], [0, ''])
    assert.match(stdout, /^3 of 4 nodes up, as seen by node-1; /)
    assert.match(stdout, /^library\/alpine:3 +this node +1 MiB\/s +node-2 +\d+ MiB of 90 MiB$/m)
    assert.match(stdout, /^node-1\* +alive +13 B\/s/m)
    assert.ok(!stdout.includes('\u001b'))
  })

  it('lists a download from the registry, which is not a request to the mirror', async () => {
    const { stdout } = await runCli('top', '--socket', socket)
    assert.match(stdout, /^sha256:\w+ +this node +- +the registry +1 MiB of 2 MiB$/m)
  })

  it('exits with code 3 if the node is unreachable', async () => {
    const run = await runCli('top', '--socket', join(folder.path, 'none.sock'))
    assert.deepEqual([run.code, run.stdout], [3, ''])
  })

  describe('on a terminal', { skip: skipWithout('script', 'stty') }, () => {
    /** Captures the terminal settings before and after the command, along with its output. */
    const watched = `stty -g; ${starlingLine('top', '--socket')}`
    const open = () => openTerminal(`${watched} ${socket}; echo "code $?"; stty -g`)

    function assertAsBefore(text: string, code: number): void {
      assert.match(text, new RegExp(`code ${code}\n`))
      const settings = text.match(/^[0-9a-f]+(?::[0-9a-f]+){10,}$/gm) ?? []
      assert.equal(settings.length, 2, text)
      assert.equal(settings[0], settings[1])
      for (const [on, off] of [
        ['\u001b[?1049h', '\u001b[?1049l'],
        ['\u001b[?25l', '\u001b[?25h'],
      ] as const) {
        assert.ok(text.includes(on))
        assert.ok(text.lastIndexOf(off) > text.lastIndexOf(on))
      }
    }

    for (const [name, key] of [
      ['q', 'q'],
      ['Ctrl-C', '\u0003'],
    ] as const) {
      it(`runs until ${name} and restores the terminal`, async () => {
        await using terminal = open()
        await terminal.sees(/3 of 4 nodes up[\s\S]*3 of 4 nodes up/)
        terminal.type(key)
        assertAsBefore(await terminal.ended, 0)
      })
    }

    it('reports a disconnect and resumes when the node returns', async () => {
      await using terminal = open()
      await terminal.sees(/3 of 4 nodes up/)
      await server.stop()
      await terminal.sees(/disconnected since [\d:]+ UTC: cannot reach/)
      await start({ status: () => ({ ...view.status(), name: 'node-again' }) })
      await terminal.sees(/as seen by node-again/)
      terminal.type('q')
      assertAsBefore(await terminal.ended, 0)
    })

    it('restores the terminal before printing a crash', async () => {
      await server.stop()
      let asked = 0
      await start({ status: () => (++asked < 3 ? view.status() : ({} as never)) })
      await using terminal = open()
      const text = await terminal.ended
      assertAsBefore(text, 1)
      assert.ok(text.indexOf('starling: Cannot') > text.lastIndexOf('\u001b[?1049l'), text)
    })
  })
})
