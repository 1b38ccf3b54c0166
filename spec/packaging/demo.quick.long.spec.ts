import assert from 'node:assert/strict'
import { once } from 'node:events'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import type { ImageView, PeerView } from '../../lib/base/core/ops-view.ts'
import { opsJson } from '../support/cluster/ops-client.ts'
import { containerdAvailable } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import { endOwned, runToEnd, startOwned } from '../support/processes.ts'
import { projectDir, readPackageFile } from '../support/project.ts'
import { beyondGate } from '../support/scope.ts'

const main = join(projectDir, 'scripts', 'demo', 'main.ts')
/** Few nodes and a fast link keep the test short. */
const short = ['--nodes', '3', '--link', '20MiB/s']
const waits = { timeoutMs: 100_000, intervalMs: 100 } as const

/** Parses the registry traffic, in MiB, from the demo's summary table. */
function sentMib(stdout: string): readonly number[] {
  const rows =
    /without Starling +[\d.]+ s +([\d.]+) MiB\n.*with Starling +[\d.]+ s +([\d.]+) MiB\n.*down +[\d.]+ s +([\d.]+) B\n/
  const [, ...numbers] = rows.exec(stdout) ?? assert.fail(stdout)
  return numbers.map(Number)
}

function checkOutput(stdout: string): void {
  const [without = 0, shared = 0, lost = 0] = sentMib(stdout)
  assert.equal(without, 24, 'three copies without Starling')
  assert.ok(shared >= 8 && shared < 16, `${shared} MiB with Starling: one copy, and no second one`)
  assert.equal(lost, 0, 'nothing of a registry that is cut off')
  assert.match(stdout, /Verified the digests on 1 node\.\n {2}node-3 pulled the image from node-2\./)
  assert.match(stdout, /\n\nWith Starling all 3 nodes had the image in [\d.]+ s instead of [\d.]+ s,\n/)
  assert.match(stdout, /In the outage, the pull took [\d.]+ s instead of failing/)
  assert.doesNotMatch(stdout, /\p{Cc}(?<!\n)/u, 'plain lines where nobody looks at a terminal')
}

describe('the demo', () => {
  it('shows a pull without and with Starling, and keeps the cluster running until Ctrl-C', async (t) => {
    const demo = startOwned(process.execPath, [main, '--keep', ...short], { stdio: 'pipe' })
    t.after(() => endOwned(demo))
    let [stdout, stderr] = ['', '']
    demo.stdout?.on('data', (text) => {
      stdout += text
    })
    demo.stderr?.on('data', (text) => {
      stderr += text
    })
    const kept = () => demo.exitCode !== null || /Ctrl-C[\s\S]*tail -f .*\n/.test(stdout)
    await eventually(kept, { ...waits, what: 'the demo leaves its nodes' })
    assert.equal(demo.exitCode, null, `${stdout}\n${stderr}`)
    checkOutput(stdout)

    const socket = / peers --socket (\S+)/.exec(stdout)?.[1] ?? assert.fail(stdout)
    const dead = async () =>
      (await opsJson<PeerView[]>(socket, 'peers'))
        .filter(({ state }) => state === 'dead')
        .map(({ name }) => name)
    await eventually(async () => (await dead()).join() === 'node-1', { what: 'node-1 counts as dead' })
    const images = await opsJson<ImageView[]>(socket, 'images')
    assert.deepEqual(images.map(({ tag, holders }) => [tag, holders.toSorted()]).toSorted(), [
      ['1.0', ['node-2', 'node-3']],
      ['2.1', ['node-2']],
    ])

    const said = (text: RegExp) => eventually(() => text.test(stdout), { ...waits, what: `${text}` })
    demo.stdin?.write('help\ncut\nmend\n')
    await said(/^Available commands: pull, kill, cut, mend\.$/m)
    await said(/^The registry is offline\. 2 nodes are pulling \S+\/team\/model:1, /m)
    await said(/^The registry is online, and all nodes are running\.$/m)
    await said(/team\/model:1 is on 2 nodes\.$/m)

    demo.kill('SIGINT')
    await once(demo, 'exit')
    assert.equal(stderr, '')
    await eventually(
      () =>
        opsJson(socket, 'peers').then(
          () => false,
          () => true,
        ),
      { what: 'the nodes end' },
    )
  })

  it('works with real containerd instances', {
    skip: (beyondGate || containerdAvailable()) ?? false,
  }, async () => {
    const args = [main, '--containerd', ...short]
    const { code, stdout, stderr } = await runToEnd(process.execPath, args, { timeoutMs: 120_000 })
    assert.equal(code, 0, `${stdout}\n${stderr}`)
    checkOutput(stdout)
  })

  it('reports that Linux is required on macOS', async () => {
    const { demo } = readPackageFile().scripts as { demo: string }
    const macOs = "data:text/javascript,Object.defineProperty(process,'platform',{value:'darwin'})"
    const env = { PATH: dirname(process.execPath), NODE_OPTIONS: `--import=${macOs}` }
    const { code, stdout, stderr } = await runToEnd('/bin/sh', ['-c', demo], { cwd: projectDir, env })
    assert.deepEqual([code, stdout], [1, ''])
    assert.match(stderr, /^Starling requires Linux, but this system is darwin; .*\n$/)
  })

  it('reports an invalid option in one line', async () => {
    for (const [args, problem] of [
      [['--nodes', 'many'], /^The demo failed: --nodes must be an integer from 3 to 9, not "many"\n$/],
      [['--link', '10'], /^The demo failed: --link must be a rate of at least 1MiB\/s, not "10"\n$/],
    ] as const) {
      const { code, stderr } = await runToEnd(process.execPath, [main, ...args])
      assert.equal(code, 1)
      assert.match(stderr, problem)
    }
  })
})
