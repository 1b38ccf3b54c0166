import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse as parseYaml } from 'yaml'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { fakeNodeView, testDigest } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { assertMentions } from '../../support/errors.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { runCli } from './run-cli.ts'

let folder: TempFolder
let socket = ''
let server: OpsServer
const view = fakeNodeView()

before(async () => {
  folder = await tempFolder('cli')
  socket = join(folder.path, 'ops.sock')
  server = createOpsServer({ view, socket, log: recordingLog() })
  await server.start()
})

after(async () => {
  await server.stop()
  await folder[Symbol.asyncDispose]()
})

describe('commands that query a node', () => {
  for (const [args, expected] of [
    [
      ['status'],
      /^node: +node-1 in zone rack-7 \(agent\)$[\s\S]*^uptime: +1d 2h, since 2026[\s\S]*^REGISTRY +NODES/m,
    ],
    [
      ['peers'],
      /^NAME +STATE +SINCE +INCARNATION[\s\S]*^node-1\* +alive [\s\S]*docker\.io,quay\.io[\s\S]*1\.3ms/m,
    ],
    [
      ['images'],
      /^REFERENCE +DIGEST[\s\S]*^docker\.io\/library\/alpine:3 +sha256:abababababab +yes +2 +2 +node-1,node-2$/m,
    ],
    [
      ['where', 'docker.io/a/b:c'],
      /^verdict: +would come from node-2 \(1 of 1 holders\)$[\s\S]*^node-2 +alive/m,
    ],
  ] as const) {
    it(`starling ${args.join(' ')} prints a table that people can read`, async () => {
      const run = await runCli(...args, '--socket', socket)
      assert.deepEqual([run.code, run.stderr], [0, ''])
      assert.match(run.stdout, expected)
      assert(!/[^\P{Cc}\n]/u.test(run.stdout), 'control characters of a peer reach the terminal')
    })
  }

  for (const [args, expected] of [
    [['status'], view.status()],
    [['images'], view.images()],
    [['where', testDigest], view.where(testDigest)],
  ] as const) {
    it(`starling ${args[0]} prints the same as JSON and YAML`, async () => {
      const json = await runCli(...args, '--socket', socket, '--output', 'json')
      const yaml = await runCli(...args, '--socket', socket, '--output', 'yaml')
      const wanted = JSON.parse(JSON.stringify(expected))
      assert.deepEqual(JSON.parse(json.stdout), wanted)
      assert.deepEqual(parseYaml(yaml.stdout), wanted)
    })
  }

  it('starling images --replicas-below counts only complete copies', async () => {
    const references = async (below: string) => {
      const run = await runCli('images', '--socket', socket, '--replicas-below', below, '--output', 'json')
      return JSON.parse(run.stdout).map((image: { reference: string }) => image.reference)
    }
    assert.deepEqual(await references('2'), ['docker.io/library/busybox:1'])
    assert.deepEqual(await references('1'), [])
    const wrong = await runCli('images', '--socket', socket, '--replicas-below', 'two')
    assert.equal(wrong.code, 2)
    assert.match(wrong.stderr, /integer from 1/)
  })

  it('starling cleanup warns that a running node with manageHosts recreates the files', async () => {
    const file = join(folder.path, 'managed.yaml')
    const text = (ops: string) => `certsDir: none.d\nmanageHosts: true\nops: {socket: ${ops}}\n`
    const cleanup = () =>
      runCli('cleanup', '--config', file, '--containerd-config', join(folder.path, 'none.toml'))
    await writeFile(file, text('ops.sock'))
    assert.match(
      (await cleanup()).stderr,
      /^warning: .*recreate the hosts\.toml files.*disable --now starling/,
    )
    await writeFile(file, text('stopped.sock'))
    assert.equal((await cleanup()).stderr, '')
  })

  it('starling drain-check lists content that would be lost and exits with code 1', async () => {
    const run = await runCli('drain-check', 'node-2', '--socket', socket)
    assert.equal(run.code, 1)
    assert.match(
      run.stdout,
      /^verdict: +1 digest and 1 image[\s\S]*^images: +docker\.io\/library\/alpine:3$/m,
    )
    const unknown = await runCli('drain-check', 'node-9', '--socket', socket)
    assert.deepEqual([unknown.code, unknown.stdout], [1, ''])
    assertMentions(unknown.stderr, 'node-9')
  })

  it('find the socket in the configuration', async () => {
    const config = join(folder.path, 'node.yaml')
    await writeFile(config, 'ops: {socket: ops.sock}\n')
    const run = await runCli('images', '--local', '--config', config)
    assert.equal(run.code, 0, run.stderr)
    assert.equal(run.stdout.split('\n').length, 3)
  })

  it('print one line and exit with code 3 if no node is running', async () => {
    for (const args of [['status'], ['peers'], ['images'], ['where', 'x']]) {
      const run = await runCli(...args, '--socket', '/nonexistent/ops.sock')
      assert.deepEqual([run.code, run.stdout], [3, ''])
      assert.equal(
        run.stderr,
        'starling: cannot reach the node at /nonexistent/ops.sock: the socket does not exist; is starling agent running? On Kubernetes, use the plugin: kubectl starling COMMAND\n',
      )
    }
  })

  it('print one line and exit with code 2 for an invalid reference', async () => {
    const run = await runCli('where', 'a!', '--socket', socket)
    assert.deepEqual([run.code, run.stdout], [2, ''])
    assert.equal(run.stderr, 'starling: "a!" is not an image reference; look again\n')
  })
})
