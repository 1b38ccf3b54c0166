import assert from 'node:assert/strict'
import { chmod, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { completeLine, type LiveNames, wordsOf } from '../../../lib/tools/cli/complete-words.ts'
import { createProgram } from '../../../lib/tools/cli/main.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { runOrFail } from '../../support/processes.ts'
import { skipWithout } from '../../support/requirements.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { openTerminal, starlingLine } from './on-terminal.ts'
import { runCli } from './run-cli.ts'

const program = createProgram({ write: () => {}, note: () => {}, setExitCode: () => {} })
const live: LiveNames = async (kind, options) => [`${kind}${options.get('--socket') ?? ''}`, 'other']

async function wordsFor(line: string): Promise<string[]> {
  const { candidates, files } = await completeLine(program, line, live)
  return [...candidates.map(({ word }) => word), ...(files ? [':files'] : [])]
}

describe('command line completion', () => {
  for (const [line, expected] of [
    ['starling sta', ['status']],
    ['starling peers rel', ['release']],
    ['starling peers release ', ['nodes', 'other']],
    ['starling peers --socket /s release no', ['nodes/s']],
    ['starling peers release --so', ['--socket']],
    ['starling where im', ['images']],
    ['starling where images i', []],
    ['starling node revoke --reason "a b" n', ['nodes']],
    ['starling peers --output ', ['table', 'json', 'yaml']],
    ['starling peers -o j', ['json']],
    ['starling peers --output=y', ['--output=yaml']],
    ['starling peers --output json --out', []],
    ['starling import --platform all a.tar ', [':files']],
    ['starling check --config ', [':files']],
    ['starling complet', ['completion']],
    ['starling completion f', ['fish']],
    ['starling nonsense --x', []],
  ] as const) {
    it(`${line}| completes to ${expected.join(', ') || 'nothing'}`, async () => {
      assert.deepEqual(await wordsFor(line), expected)
    })
  }

  it('splits words like a shell', () => {
    assert.deepEqual(wordsOf(`a  "b \\" c" 'd"' e\\ f "g`), ['a', 'b " c', 'd"', 'e f', 'g'])
    assert.deepEqual(wordsOf('a '), ['a', ''])
  })

  it('offers every command', async () => {
    const offered = await wordsFor('starling ')
    for (const { name, hidden } of program.commands.map((command) => ({
      name: command.name(),
      hidden: ['complete', 'plugin'].includes(command.name()),
    }))) {
      assert.equal(offered.includes(name), !hidden, name)
    }
  })
})

describe('shell completion', () => {
  let folder: TempFolder
  let server: OpsServer
  let env: NodeJS.ProcessEnv
  const at = (name: string) => join(folder.path, name)

  before(async () => {
    folder = await tempFolder('completion')
    server = createOpsServer({ view: fakeNodeView(), socket: at('ops.sock'), log: recordingLog() })
    await server.start()
    await writeFile(at('starling'), `#!/bin/sh\nexec ${starlingLine()} "$@"\n`)
    await chmod(at('starling'), 0o755)
    env = { ...process.env, PATH: `${folder.path}:${process.env.PATH}`, HOME: folder.path }
    for (const shell of ['bash', 'zsh', 'fish']) {
      const { code, stdout } = await runCli('completion', shell)
      assert.equal(code, 0)
      await writeFile(at(shell), stdout)
    }
  })
  after(async () => {
    await server.stop()
    await folder[Symbol.asyncDispose]()
  })

  it('queries the node for images, and quickly offers nothing if the node is stalled or down', async () => {
    const complete = (socket: string) =>
      runCli('complete', `starling where --socket ${at(socket)} docker.io/library/a`)
    assert.deepEqual(await complete('ops.sock'), {
      code: 0,
      stdout: 'docker.io/library/alpine:3\n',
      stderr: '',
    })
    const hanging = createServer(() => {}).listen(at('hangs.sock'))
    for (const socket of ['hangs.sock', 'none.sock'])
      assert.deepEqual(await complete(socket), { code: 0, stdout: '', stderr: '' })
    hanging.close()
  })

  for (const [shell, start] of [
    ['bash', () => `bash --norc --noprofile -i`],
    ['zsh', () => `zsh -f -i`],
  ] as const) {
    it(`${shell} completes commands, options and image names that contain colons`, {
      skip: skipWithout('script', shell),
    }, async () => {
      await using terminal = openTerminal(start(), { ...env, PS1: 'ready> ' })
      await terminal.sees(/ready> \S*$/)
      if (shell === 'zsh') terminal.type('autoload -Uz compinit; compinit -u -D\r')
      terminal.type(`source ${at(shell)}; PS1=go'> '\r`)
      await terminal.sees(/go> \S*$/)
      terminal.type('starling drain-c\t')
      await terminal.sees(/starling drain-check /)
      terminal.type('--sock\t')
      await terminal.sees(/--socket /)
      terminal.type(`${at('ops.sock')} node-1\t\r`)
      await terminal.sees(/no cluster member is named node-1/)
      terminal.type(`starling where --socket ${at('ops.sock')} docker.io/library/alpine:\t\r`)
      await terminal.sees(/query: +docker\.io\/library\/alpine:3\s/)
      terminal.type('exit\r')
      await terminal.ended
    })
  }

  it('fish offers images, and commands with their summaries', { skip: skipWithout('fish') }, async () => {
    const complete = async (line: string) => {
      const { stdout } = await runOrFail(
        'fish',
        ['--command', `source ${at('fish')}; complete --do-complete '${line}'`],
        { env },
      )
      return stdout
    }
    assert.match(await complete('starling drain-c'), /^drain-check\tCheck whether /)
    const images = await complete(`starling where --socket ${at('ops.sock')} docker.io/library/alpine:`)
    assert.equal(images, 'docker.io/library/alpine:3\n')
  })
})
