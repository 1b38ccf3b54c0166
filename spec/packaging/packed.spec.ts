import assert from 'node:assert/strict'
import { existsSync, globSync } from 'node:fs'
import { mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { buildPackage } from '../../scripts/build.ts'
import { opsGet } from '../support/cluster/ops-client.ts'
import { runNpm } from '../support/npm.ts'
import { type Outcome, runOrFail, runToEnd } from '../support/processes.ts'
import { projectDir, readPackageFile } from '../support/project.ts'
import { findProgram } from '../support/requirements.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'
import { assertShares, startPair } from './sharing.ts'

describe('the packed package', () => {
  let folder: TempFolder
  let installed: string
  let bin: string
  const npm = (args: readonly string[], cwd: string): Promise<Outcome> =>
    runNpm(args, { cwd, timeoutMs: 180_000 })

  before(async () => {
    folder = await tempFolder('pack')
    const dist = join(folder.path, 'dist')
    await buildPackage(dist)
    const packed = await npm(['pack', '--json', '--pack-destination', folder.path], dist)
    const [{ filename }] = JSON.parse(packed.stdout) as [{ filename: string }]
    installed = join(folder.path, 'app')
    await mkdir(installed)
    await writeFile(join(installed, 'package.json'), '{ "private": true, "type": "module" }')
    const quiet = ['--ignore-scripts', '--omit=dev', '--no-audit', '--no-fund', '--prefer-offline']
    await npm(['install', ...quiet, join(folder.path, filename)], installed)
    bin = join(installed, 'node_modules', 'starling', 'bin', 'starling.js')
  })
  after(() => folder[Symbol.asyncDispose]())

  it('contains no TypeScript sources, tests or development dependencies', async () => {
    const root = join(installed, 'node_modules', 'starling')
    const files = globSync('**/*', { cwd: root, exclude: (path) => path.endsWith('node_modules') })
    assert.deepEqual(
      files.filter((file) => /(?<!\.d)\.ts$|\.spec\.|^spec/.test(file)),
      [],
    )
    assert.ok(files.some((file) => file.endsWith('.transient.cjs')))
    const text = await readFile(join(root, 'package.json'), 'utf8')
    assert.doesNotMatch(text, /[dD]ependencies|scripts|node-linux/)
    assert.deepEqual(globSync('node_modules/*', { cwd: installed }), ['node_modules/starling'])
  })

  it('installs the kubectl plugin', async () => {
    const { stdout } = await runOrFail(join(installed, 'node_modules', '.bin', 'kubectl-starling'), [
      '--help',
    ])
    assert.match(stdout, /^Usage: kubectl starling/)
  })

  it('includes every file that the README and the manual link to', async () => {
    const root = join(installed, 'node_modules', 'starling')
    const targets: string[] = []
    for (const page of globSync(['README.md', 'SECURITY.md', 'CHANGELOG.md', 'docs/**/*.md'], {
      cwd: root,
    })) {
      const text = await readFile(join(root, page), 'utf8')
      for (const [, link = ''] of text.matchAll(/\]\((?![a-z]+:)([^)#\s]+)/g))
        targets.push(join(dirname(page), link))
    }
    assert.ok(targets.includes('docs/standalone/hosts.md'))
    assert.deepEqual(
      targets.filter((target) => !existsSync(join(root, target))),
      [],
    )
  })

  it('lists the bundled packages with their licences', async () => {
    const text = await readFile(join(installed, 'node_modules', 'starling', 'THIRD-PARTY.txt'), 'utf8')
    const named = [...text.matchAll(/^-{80}\n(.+) \d+\.\d+\.\d+\S* \(.+\)$/gm)].map((match) => match[1])
    for (const name of Object.keys(readPackageFile().dependencies as object)) {
      // Skip type-only packages and aliases.
      if (['@libp2p/interface', '@chainsafe/libp2p-gossipsub'].includes(name)) continue
      assert.ok(named.includes(name), `${name} is missing`)
    }
    assert.match(text, /MIT License/)
  })

  it('prints its help', async () => {
    const help = await runToEnd(process.execPath, [bin, '--help'], { cwd: installed })
    assert.equal(help.code, 0, help.stderr)
    assert.match(help.stdout, /agent/)
  })

  it('finds the Node.js installed next to it, even through a symlink and without node in PATH', async () => {
    const node = join('node_modules', `node-linux-${process.arch}`)
    await mkdir(join(installed, node, 'bin'), { recursive: true })
    await symlink(process.execPath, join(installed, node, 'bin', 'node'))
    const command = join(folder.path, 'starling')
    await symlink(join(installed, 'node_modules', '.bin', 'starling'), command)
    const machine = join(folder.path, 'machine')
    await mkdir(machine)
    for (const name of ['sh', 'env', 'uname', 'dirname', 'readlink'])
      await symlink(findProgram(name) ?? name, join(machine, name))
    const version = () => runToEnd(command, ['version'], { env: { PATH: machine } })
    assert.match((await version()).stdout, /^starling \d/)
    await rm(join(installed, node), { recursive: true })
    assert.match(
      (await version()).stderr,
      /^starling: Node\.js 26\.1 or later is required, but node was not found/,
    )
    await writeFile(join(machine, 'node'), '#!/bin/sh\necho v25.9.0\n', { mode: 0o755 })
    assert.match(
      (await version()).stderr,
      /^starling: Node\.js 26\.1 or later is required, but this is 25\.9\.0/,
    )
  })

  it('rejects an old Node.js, and has the same exports for import and require', async () => {
    const run = (...args: string[]) => runToEnd(process.execPath, args, { cwd: installed })
    const old = "data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '26.0.0' })"
    const refused = await run('--import', old, '--eval', "import 'starling'")
    assert.match(refused.stderr, /^Error: starling needs Node\.js 26\.1 or later, and this is 26\.0\.0$/m)
    assert.partialDeepStrictEqual(await run('--import', old, bin, 'version'), {
      code: 1,
      stderr: 'starling: Node.js 26.1 or later is required, but this is 26.0.0\n',
    })
    const same = "import * as api from 'starling'; import { createRequire } from 'node:module'"
    const names =
      "console.log(Object.keys(createRequire(process.cwd() + '/')('starling')).join() === Object.keys(api).join())"
    const { stdout, stderr } = await run('--eval', `${same}; ${names}`)
    assert.equal(stdout, 'true\n', stderr)
    assert.equal(stderr, '')
  })

  it('runs two nodes that share an image and serve the dashboard', async () => {
    await using cluster = await startPair(bin)
    await assertShares(cluster)
    const status = await cluster.node(0).ops<StatusView>('status')
    assert.equal(status.sharing.active, true)
    const answer = await cluster.node(0).fetch('/v2/')
    assert.equal(answer.status, 200)
    for (const path of ['/', '/page/main.js', '/page/style.css'])
      assert.equal((await opsGet(cluster.node(0).opsSocket, path)).status, 200, path)
    assert.equal(await cluster.node(0).stop(), 0)
  })

  it('type-checks with the embedding example in the manual', async () => {
    const page = await readFile(join(projectDir, 'docs/reference/library.md'), 'utf8')
    const program = /^```ts\n(import .*?)^```$/ms.exec(page)?.[1]
    assert.ok(program, 'the page has a program')
    await writeFile(join(installed, 'consumer.ts'), program)
    const options = ['--noEmit', '--module', 'nodenext', '--strict', '--types', 'node']
    const roots = ['--typeRoots', join(projectDir, 'node_modules', '@types')]
    const tsc = join(projectDir, 'node_modules', '.bin', 'tsc')
    await runOrFail(tsc, [...options, ...roots, '--skipLibCheck', 'false', 'consumer.ts'], { cwd: installed })
  })
})
