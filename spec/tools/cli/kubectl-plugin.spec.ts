import assert from 'node:assert/strict'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { version } from '../../../lib/base/system/version.ts'
import { pluginParsers } from '../../../scripts/plugin-help.ts'
import { fakeKubectl, pluginFile } from '../../support/fake-kubectl.ts'
import { runToEnd } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

async function withPod(test: TestContext, starling: string) {
  const folder = await tempFolder('plugin')
  test.after(() => folder[Symbol.asyncDispose]())
  const kubectl = await fakeKubectl(folder.path, starling)
  await kubectl.setPods(['a'])
  return kubectl
}

/**
 * Runs a copy of the script, without the clone. Its kubectl lists these namespaces with Starling, and no other object.
 * @param denied a resource that the account may not list
 */
async function alone(test: TestContext, namespaces = '', denied = 'nothing') {
  const folder = await tempFolder('plugin')
  test.after(() => folder[Symbol.asyncDispose]())
  const [script, kubectl] = [join(folder.path, 'kubectl-starling'), join(folder.path, 'kubectl')]
  await copyFile(pluginFile, script)
  const cases = `*' ${denied} '*) exit 1 ;; *--all-namespaces*) echo ${namespaces} ;;`
  await writeFile(kubectl, `#!/bin/sh\ncase $* in ${cases} esac`, { mode: 0o755 })
  const env = { PATH: `${folder.path}:/usr/bin:/bin` }
  return (line: string) => runToEnd(script, line.split(' '), { env })
}

describe("the plugin's script alone", () => {
  it('prints the help of every command and subcommand, and its version', async (test) => {
    const plugin = await alone(test)
    const paths = pluginParsers().flatMap(({ name, command }) => [
      name,
      ...command.commands.map((child) => `${name} ${child.name()}`),
    ])
    assert.ok(paths.includes('config show'))
    for (const path of paths) {
      const { code, stdout, stderr } = await plugin(`${path} --help`)
      assert.deepEqual([code, stderr], [0, ''], path)
      assert.ok(stdout.startsWith(`Usage: kubectl starling ${path} [options]`), stdout)
      assert.doesNotMatch(stdout, /\$ starling |^#/m)
    }
    for (const line of ['help where', 'where alpine -h'])
      assert.match((await plugin(line)).stdout, /^Usage: kubectl starling where /)
    assert.equal((await plugin('--version')).stdout, `kubectl-starling ${version}\n`)
  })

  it('points from a wrong command line to the right one', async (test) => {
    const plugin = await alone(test)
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
      ['--wrong status', / kubectl starling --help$/m],
      ['x.*', /x\.\*; see kubectl starling --help$/m],
    ] as const) {
      const { code, stdout, stderr } = await plugin(line)
      assert.deepEqual([code, stdout], [2, ''], line)
      assert.match(stderr, pointer)
    }
  })

  it('names the next step in a namespace without Starling', async (test) => {
    for (const [namespaces, step] of [
      ['', /run kubectl starling install\b/],
      ['mirror', /add -n mirror$/m],
    ] as const) {
      const { code, stderr } = await (await alone(test, namespaces))('status')
      assert.equal(code, 3)
      assert.match(stderr, step)
    }
  })

  it('advises no installation to an account that may not list DaemonSets', async (test) => {
    const plugin = await alone(test, '', 'daemonsets')
    const { code, stderr } = await plugin('peers --node typo')
    assert.equal(code, 3)
    assert.doesNotMatch(stderr, /kubectl starling install/)
  })

  it('reads the field problemDetails only from the status of one node in its examples', async (test) => {
    const { stdout } = await (await alone(test))('status --help')
    assert.match(stdout, /status --node \S+ .*\.problemDetails/)
  })
})

describe('the kubectl plugin', () => {
  it('does not count the pod of a replaced node as ready', async (test) => {
    const { plugin, setPods, setNodes } = await withPod(test, 'true')
    for (const [nodes, down, count, exitCode] of [
      [['a', 'b', 'new'], [], 3, 0],
      [['a', 'b', 'new'], ['new'], 2, 1],
      [[], [], 3, 0],
    ] as const) {
      await setPods(['a', 'b', 'old', ...(down.length === 0 ? ['new'] : [])], down)
      await setNodes(3, nodes)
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

  it('ends with the exit code of a failed step, although kubectl exec hangs', async (test) => {
    const { plugin } = await withPod(
      test,
      'case $* in *=receive*) echo exit 2; exec sleep 600 ;; *) echo exit 0 ;; esac',
    )
    assert.partialDeepStrictEqual(await plugin('import', '-'), { code: 2, stderr: '' })
  })

  it("carries only a node's own report, under its own name", async (test) => {
    const { plugin, setPods } = await withPod(
      test,
      `case $pod:$* in
        b:*=survey*) printf '%s\\n' 'holding {}' 'selected {}' 'patch {}' 'a holding {}' ;;
        *=report*) cat ;;
      esac; echo exit 0`,
    )
    await setPods(['a', 'b'])
    const { stdout } = await plugin('remove', 'app', '--node=a')
    assert.deepEqual(stdout.match(/.*\{\}/g), ['b holding {}'])
  })

  it('does not record a removal that another node has rejected', async (test) => {
    const { plugin, setPods, received } = await withPod(
      test,
      `case $pod:$* in *=plan*) echo 'patch {"key":null}' ;; b:*=commit*) echo rejected ;; esac; echo exit 0`,
    )
    await setPods(['a', 'b'])
    assert.deepEqual([(await plugin('remove', 'app')).code, (await received()).includes('patch')], [1, false])
    await setPods(['a'])
    assert.deepEqual([(await plugin('remove', 'app')).code, (await received()).includes('patch')], [0, true])
  })
})
