// The suite's own guards, against a cluster in memory. spec/integration/kubernetes-e2e-*.spec.ts run it with real kubelets.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { ClusterTools } from '../../lib/tools/cluster-installer/tools.ts'
import { eventually } from '../support/eventually.ts'
import { runToEnd, startOwned } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { Cluster } from './cluster.ts'
import { namespaces } from './names.ts'
import { runSuite } from './suite.ts'

const named = (name: string) => ({ metadata: { name, namespace: name } })
const node = (name: string, containerRuntimeVersion = 'containerd://2.1.0') => ({
  ...named(name),
  status: {
    conditions: [{ type: 'Ready', status: 'True' }],
    nodeInfo: { operatingSystem: 'linux', architecture: 'amd64', containerRuntimeVersion },
  },
})

/** Returns the suite's result and its changes. Every command of the plugin fails. */
async function run(t: TestContext, objects: Readonly<Record<string, readonly object[]>>, canCreate = true) {
  const changes: string[] = []
  const lists: typeof objects = {
    nodes: [node('a'), node('b')],
    serviceaccount: [named('default')],
    ...objects,
  }
  t.mock.method(Cluster.prototype, 'plugin', () => Promise.reject(new Error('failed')))
  t.mock.method(ClusterTools.prototype, 'run', async (program: string, args: readonly string[]) => {
    if (program === 'kubectl') assert.ok(args.includes('--context=disposable'))
    const words = args.filter((arg) => !arg.startsWith('-'))
    const [verb, resource = ''] = words
    if (verb === 'version') return '{"clientVersion": {}, "serverVersion": {}}'
    if (verb === 'get') return JSON.stringify({ items: lists[resource] ?? [] })
    if (verb === 'create' && !canCreate) throw new Error('already exists')
    changes.push(words.join(' '))
    return ''
  })
  await using dir = await tempFolder('e2e')
  const options = {
    context: 'disposable',
    installOptions: [],
    selected: [],
    outputDir: dir.path,
    signal: t.signal,
    print() {},
  }
  return [await runSuite(options).catch(() => 'refused'), changes]
}

for (const [title, objects] of Object.entries({
  Starling: { daemonsets: [named('elsewhere')] },
  "another run's namespace": { namespaces: [named(namespaces.starling)] },
  'one usable node': { nodes: [node('a'), node('b', 'cri-o://1.34.0')] },
}))
  it(`the suite refuses a cluster with ${title}, and changes nothing`, async (t) =>
    assert.deepEqual(await run(t, objects), ['refused', []]))

it('the suite deletes its namespaces after a failure', async (t) =>
  assert.deepEqual(await run(t, {}), [
    false,
    ['create', 'create', `delete namespace ${Object.values(namespaces).join(' ')}`],
  ]))

it('the suite deletes nothing if a concurrent run has created the namespace first', async (t) =>
  assert.deepEqual(await run(t, {}, false), [false, []]))

it('the suite never assumes the current context, even for an empty variable', async () => {
  const args = [join(import.meta.dirname, 'main.ts'), '--context=']
  const { code, stderr } = await runToEnd(process.execPath, args, { env: { PATH: import.meta.dirname } })
  assert.deepEqual([code, stderr.includes('--context')], [2, true])
})

it('the suite stops the installer and cleans up after Ctrl-C, also after a second one', async () => {
  await using dir = await tempFolder('e2e')
  const log = join(dir.path, 'log')
  // The installer's first request hangs, and the deletion waits for the second signal.
  const script = `#!/bin/sh
    case "$*" in
      *'config view'*) echo installing >>${log}; exec sleep 60 ;;
      *delete*) echo deleting >>${log}; until grep -q repeated ${log}; do sleep 0.1; [ -e ${log} ] || exit; done; echo deleted >>${log} ;;
      *'get serviceaccount'*) echo '{"metadata": {}}' ;;
      *nodes*) echo '${JSON.stringify({ items: [node('a'), node('b')] })}' ;;
      *) echo '{"items": [], "clientVersion": {}, "serverVersion": {}}' ;;
    esac`
  for (const name of ['kubectl', 'helm']) await writeFile(join(dir.path, name), script, { mode: 0o755 })
  const args = [join(import.meta.dirname, 'main.ts'), '--context=disposable', `--output-dir=${dir.path}`]
  const env = { ...process.env, PATH: `${dir.path}:${process.env.PATH}` }
  const suite = startOwned(process.execPath, args, { env, detached: true })
  suite.ref()
  const exited = once(suite, 'exit')
  for (const step of ['installing', 'deleting']) {
    await eventually(async () => (await readFile(log, 'utf8')).includes(step), { timeoutMs: 50_000 })
    // A terminal signals the complete process group.
    process.kill(-(suite.pid ?? assert.fail()), 'SIGINT')
  }
  await writeFile(log, 'repeated\n', { flag: 'a' })
  assert.deepEqual(await exited, [130, null])
  assert.equal(await readFile(log, 'utf8'), 'installing\ndeleting\nrepeated\ndeleted\n')
})
