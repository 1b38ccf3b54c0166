// The plugin as its users see it, with a fake kubectl and fake pods. spec/wiring/plugin.release.spec.ts has real nodes.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { ignoreErrors } from '../../../lib/base/core/errors.ts'
import { version } from '../../../lib/base/system/version.ts'
import { eventually } from '../../support/eventually.ts'
import { type FakeFacts, fakeKubectl, pluginFile } from '../../support/fake-kubectl.ts'
import { startOwned } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

async function withPod(test: TestContext, starling: string) {
  const folder = await tempFolder('plugin')
  test.after(() => folder[Symbol.asyncDispose]())
  const kubectl = await fakeKubectl(folder.path, starling)
  await kubectl.setPods(['a'])
  return kubectl
}

async function withoutStarling(test: TestContext, facts: FakeFacts = {}) {
  const { plugin, setPods } = await withPod(test, 'true')
  await setPods([], [], { elsewhere: null, ...facts })
  return (line: string) => plugin(...line.split(' '))
}

describe('the plugin without Starling', () => {
  it('prints its version, and the help of each kind of command', async (test) => {
    const plugin = await withoutStarling(test)
    assert.match((await plugin('--help')).stdout, /^Usage: kubectl starling COMMAND .*^ {2}drain-check /ms)
    for (const path of ['install', 'pause', 'import', 'spread', 'config show']) {
      const { code, stdout, stderr } = await plugin(`${path} --help`)
      assert.deepEqual([code, stderr], [0, ''], path)
      assert.ok(stdout.startsWith(`Usage: kubectl starling ${path} [options]`), stdout)
      assert.doesNotMatch(stdout, /\$ starling |^#|--socket|--attached/m)
    }
    for (const line of ['help where', 'where alpine -h'])
      assert.match((await plugin(line)).stdout, /^Usage: kubectl starling where /)
    assert.equal((await plugin('--version')).stdout, `kubectl-starling ${version}\n`)
  })

  it('points from a wrong command line to the right one', async (test) => {
    const plugin = await withoutStarling(test)
    for (const [line, pointer] of [
      ['stauts', /mean status\?/],
      ['Status --help', /mean status\?/],
      ['dash', /mean dashboard\?/],
      ['config shwo --help', /mean show\?.* kubectl starling config --help$/m],
      ['upgrade -n mirror', / kubectl starling install -n mirror$/m],
      ['stop -n mirror', / kubectl starling pause -n mirror$/m],
      ['pause --dryrun', /mean --dry-run\?/],
      ['resume --version 1.2.3', / kubectl starling resume --help$/m],
      ['token', /see starling token --help$/m],
      ['import --copies', / kubectl starling import --help$/m],
      ['remove app --node=', / kubectl starling remove --help$/m],
      ['peers --context --as=a', / kubectl starling peers --help$/m],
      ['--wrong status', / kubectl starling --help$/m],
      ['x.*', /x\.\*; see kubectl starling --help$/m],
    ] as const) {
      const { code, stdout, stderr } = await plugin(line)
      assert.deepEqual([code, stdout], [2, ''], line)
      assert.match(stderr, pointer)
    }
  })

  it('names the next step in a namespace without Starling', async (test) => {
    for (const [elsewhere, step] of [
      [null, /run kubectl starling install\b/],
      ['mirror', /add -n mirror$/m],
    ] as const) {
      const { code, stderr } = await (await withoutStarling(test, { elsewhere }))('status')
      assert.equal(code, 3)
      assert.match(stderr, step)
    }
  })

  it('advises no installation to an account that may not list DaemonSets', async (test) => {
    const plugin = await withoutStarling(test, { denied: 'daemonsets' })
    const { code, stderr } = await plugin('peers --node typo')
    assert.equal(code, 3)
    assert.doesNotMatch(stderr, /kubectl starling install/)
  })

  it('reads the field problemDetails only from the status of one node in its examples', async (test) => {
    const { stdout } = await (await withoutStarling(test))('status --help')
    assert.match(stdout, /status --node \S+ .*\.problemDetails/)
  })
})

describe('the kubectl plugin', () => {
  it('does not count the pod of a replaced node as ready', async (test) => {
    const { plugin, setPods } = await withPod(test, 'true')
    for (const [nodes, down, count, exitCode] of [
      [['a', 'b', 'new'], [], 3, 0],
      [['a', 'b', 'new'], ['new'], 2, 1],
      [[], [], 3, 0],
    ] as const) {
      await setPods(['a', 'b', 'old', ...(down.length === 0 ? ['new'] : [])], down, { desired: 3, nodes })
      const { code, stderr } = await plugin('status')
      assert.deepEqual([stderr.split('\n')[0], code], [`pods: ${count} of 3 ready and current`, exitCode])
    }
  })

  it("passes kubectl's options to kubectl unchanged, and none into the pod", async (test) => {
    const { plugin, received } = await withPod(test, 'echo "$@"')
    const user = `o'neil "$(echo x)" *`
    const options = [
      '-nmirror',
      '--as',
      user,
      '--token=a=b',
      '--cluster',
      'edge',
      '--insecure-skip-tls-verify',
      '-v4',
    ]
    assert.equal((await plugin('peers', ...options, '-o', 'json')).stdout, 'peers -o json\n')
    const words = await received()
    for (const word of ['--namespace=mirror', `--as=${user}`, '--token=a=b', '--cluster=edge', '-v=4'])
      assert.ok(words.includes(word), word)
    assert.ok(!words.some((word) => word.startsWith('--request-timeout')))
  })

  it('does not call the cluster healthy while a pod is not ready', async (test) => {
    const { plugin, setPods } = await withPod(test, 'echo "$@"')
    assert.partialDeepStrictEqual(await plugin('status', '--cluster'), {
      code: 0,
      stdout: 'status --cluster --revision=0123abcd\n',
    })
    await setPods(['a'], ['b'])
    assert.partialDeepStrictEqual(await plugin('status', '-o', 'json'), {
      code: 1,
      stdout: 'status --cluster --pods-not-ready --revision=0123abcd -o json\n',
    })
  })

  it("waits for the revision of the chart's values", async (test) => {
    const { plugin } = await withPod(test, 'echo "$@"')
    assert.equal(
      (await plugin('status', '--wait')).stdout,
      'status --cluster --wait=5m --revision=0123abcd\n',
    )
  })

  it('names the nodes without a ready and current pod', async (test) => {
    const { plugin, setPods } = await withPod(test, 'true')
    await setPods(['a', 'b', 'gone'], ['c'], { nodes: ['a', 'b', 'c', 'd'], outdated: ['b'] })
    const { code, stderr } = await plugin('status')
    assert.equal(code, 1)
    assert.deepEqual(stderr.trimEnd().split('\n'), [
      'pods: 1 of 4 ready and current',
      '  b: pod b is outdated',
      '  gone: pod gone remains from a deleted node',
      '  c: pod c is not ready (CrashLoopBackOff)',
      '  nodes without a pod: d',
    ])
  })

  it('names the pods that need their registry to restart, and still succeeds', async (test) => {
    const { plugin, setPods } = await withPod(test, 'true')
    await setPods(['a', 'b'], [], { imagePullPolicy: 'Always' })
    const { code, stderr } = await plugin('status')
    assert.match(stderr, /Always .*: a, b; see kubectl starling rehearse$/m)
    assert.equal(code, 0)
  })

  it('reports a pause', async (test) => {
    const { plugin, setPods } = await withPod(test, 'true')
    await setPods([], [], { isPaused: true })
    assert.partialDeepStrictEqual(await plugin('status', '-o', 'json'), {
      code: 1,
      stdout: '{"paused":true}\n',
    })
    const { code, stderr } = await plugin('peers', '-n', 'mirror')
    assert.equal(code, 3)
    assert.match(stderr, / kubectl starling resume -n mirror$/m)
  })

  it("passes on the output and exit code of the selected node's command", async (test) => {
    const { plugin, setPods } = await withPod(test, 'echo $pod "$@"; echo note >&2; exit 7')
    await setPods(['a', 'b'])
    for (const [line, stdout, stderr] of [
      ['status --node b', 'b status\n', /^note\n$/],
      ['check', 'a check\n', /using the node a; .*\nnote\n$/],
    ] as const) {
      const outcome = await plugin(...line.split(' '))
      assert.partialDeepStrictEqual(outcome, { code: 7, stdout })
      assert.match(outcome.stderr, stderr)
    }
  })

  it('lets spread select its own nodes, and passes on --dry-run', async (test) => {
    const { plugin } = await withPod(test, 'echo "$@"')
    assert.equal(
      (await plugin('spread', '--node=b', 'app', '--dry-run')).stdout,
      'spread --node=b app --dry-run\n',
    )
    assert.match((await plugin('spread', '--filename=/dev/null', '--dry-run')).stdout, / --dry-run\b/)
  })

  it('skips the nodes that have died while their pods count as ready', async (test) => {
    const { plugin, setPods } = await withPod(test, 'echo $pod')
    await setPods(['a', 'b', 'c'], [], { dead: ['a'], unresponsive: ['b'] })
    const { code, stdout, stderr } = await plugin('peers')
    assert.deepEqual([code, stdout, stderr.match(/(?<=skipping the node ).*/g)], [0, 'c\n', ['a', 'b']])
    assert.partialDeepStrictEqual(await plugin('peers', '--node=a'), { code: 3, stdout: '' })
  })

  it("prints the dashboard's link, and stops both of its ends after Ctrl-C", async (test) => {
    const link = 'http://127.0.0.1:8300/?key=1'
    const { env, received } = await withPod(test, `echo '${link}'; (cat <&3; touch $TMPDIR/stopped) 3<&0`)
    const child = startOwned(pluginFile, ['dashboard'], { env })
    child.ref()
    await eventually(() => String(child.stdout?.read()).includes(link))
    assert.ok((await received()).includes('8300'))
    const forwarder = Number(await readFile(join(env.TMPDIR, 'forwarder'), 'utf8'))
    child.kill('SIGINT')
    assert.equal((await once(child, 'exit'))[0], 130)
    await eventually(
      () => existsSync(join(env.TMPDIR, 'stopped')) && !ignoreErrors(() => process.kill(forwarder, 0)),
    )
  })
})
