// `kubectl starling import` and `remove` as their users see them, with real nodes behind a fake kubectl.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { eventually } from '../support/eventually.ts'
import { fakeKubectl, pluginFile } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { startOwned } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { openTerminal } from '../tools/cli/on-terminal.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes } from './harness/features.ts'

const cluster = await createCluster()
const configMap = join(cluster.dir, 'config-map')
const a = await cluster.start('a')
const b = await cluster.start('b')
const image = await cluster.registry.push()
const file = join(cluster.dir, "app's archive.tar")
await writeOciArchive(file, [{ name: image.name, image }])

const starling = `${process.execPath} ${starlingBin} plugin $step --config ${cluster.dir}/$pod/config.yaml "$@"`

/** @param exec shell code for `kubectl exec`, in which `starling` runs the pod's command */
async function connect(exec = 'starling "$@"', down: readonly string[] = []) {
  const kubectl = await fakeKubectl(cluster.dir, `step=$2; shift 2; starling() { ${starling}; }; ${exec}`)
  await kubectl.setPods(
    ['a', 'b'].filter((node) => !down.includes(node)),
    down,
  )
  return kubectl
}

const storedNames = () => [a, b].flatMap((node) => [...node.containerd.store.in('k8s.io').images.keys()])
const pins = () => [a.hasPinned(image), b.hasPinned(image)]
const recorded = async () =>
  Array.fromAsync(await readdir(configMap), async (key) =>
    JSON.parse(await readFile(join(configMap, key), 'utf8')),
  )

it('import rejects wrong arguments', async () => {
  const { plugin } = await connect()
  for (const [code, message, ...args] of [
    [2, /either archives or --repair/],
    [2, /positive number/, file, '--copies=0'],
    [1, /cannot read the file app:dev; .*docker save/, 'app:dev'],
  ] as const) {
    const outcome = await plugin('import', ...args)
    assert.deepEqual([outcome.code, outcome.stdout], [code, ''])
    assert.match(outcome.stderr, message)
  }
})

it('import discards the earlier archives after an invalid one, although kubectl then hangs', async () => {
  const { plugin } = await connect('starling "$@"; case $* in *cut.tar*) exec sleep 600 ;; esac')
  const cut = join(cluster.dir, 'cut.tar')
  await writeFile(cut, (await readFile(file)).subarray(0, 700))
  const { code, stderr } = await plugin('import', file, cut)
  assert.deepEqual([code, storedNames()], [1, []])
  assert.match(stderr, /cut\.tar.*truncated/)
})

it('import fails if kubectl hides a broken connection', async () => {
  const { plugin } = await connect('starling "$@" | head -c -3')
  const { code, stderr } = await plugin('import', file)
  assert.deepEqual([code, storedNames()], [3, []])
  assert.match(stderr, /connection to the pod a ended early/)
})

it('import discards its data after Ctrl-C', async () => {
  const { env } = await connect()
  const child = startOwned(pluginFile, ['import', file, '-'], { env, stdio: ['pipe', 'ignore', 'ignore'] })
  child.ref()
  await eventually(() => storedNames().length > 0)
  child.kill('SIGINT')
  assert.deepEqual([(await once(child, 'exit'))[0], storedNames()], [130, []])
})

it('import succeeds without a dead node, names it, and records the import for it', async () => {
  const { plugin } = await connect(undefined, ['b'])
  const { code, stdout, stderr } = await plugin('import', file, '--copies=1', '--node=a', '-o', 'json')
  assert.equal(code, 0, stderr)
  assert.partialDeepStrictEqual(JSON.parse(stdout), { images: [{ name: image.name }], missed: ['b'] })
  assert.match(stderr, /^warning: .* is incomplete on b; it is applied there as soon as possible$/m)
  assert.partialDeepStrictEqual(await recorded(), [
    { name: image.name, digest: image.root.digest, copies: '1' },
  ])
})

it('import prints the nodes with a copy, and replaces the entry in the ConfigMap', async () => {
  const { code, stdout, stderr } = await (await connect()).plugin('import', file, '--copies=2')
  assert.equal(code, 0, stderr)
  assert.match(stdout, new RegExp(`^IMAGE +DIGEST +PINNED ON\n${image.name} +${image.root.digest} +a,b\n$`))
  assert.deepEqual([pins(), (await recorded()).map(({ copies }) => copies)], [[true, true], ['2']])
})

it('remove keeps the last copy in a dry run, and without a terminal', async () => {
  const { plugin } = await connect()
  const planned = await plugin('remove', image.name, '--yes', '--dry-run')
  assert.equal(planned.code, 0, planned.stderr)
  assert.match(planned.stdout, /^IMAGE +WOULD REMOVE FROM\n\S+ +a\n\S+ +b\n$/)
  const refused = await plugin('remove', image.name)
  assert.deepEqual([refused.code, pins()], [1, [true, true]])
  assert.match(refused.stderr, /last copies are on a,b\n.*--yes/)
})

it('remove deletes the last copy only after a confirmation', { skip: skipWithout('script') }, async () => {
  const { env } = await connect()
  for (const [keys, code, isPinned] of [
    ['\n', 1, true],
    ['y\n', 0, false],
  ] as const) {
    await using terminal = openTerminal(`'${pluginFile}' remove ${image.name}; echo "exit $?"`, env)
    await terminal.sees(/Delete them\? \[y\/N\]/)
    terminal.type(keys)
    assert.match(await terminal.ended, new RegExp(`exit ${code}\n$`))
    assert.deepEqual(pins(), [isPinned, isPinned])
  }
  assert.deepEqual((await recorded()).map(Object.keys), [['name', 'revision']])
})

it('remove fails, and names the node, if the connection to one breaks', async () => {
  const other = await cluster.seed(a)
  const { plugin } = await connect('[ $pod = b ] || starling "$@"')
  const { code, stdout, stderr } = await plugin('remove', other.name, '--yes', '-o', 'json')
  assert.equal(code, 1)
  assert.partialDeepStrictEqual(JSON.parse(stdout), { images: [{ nodes: ['a'] }], missed: ['b'] })
  assert.match(stderr, /could not reach b, where a copy may remain; repeat the command later$/m)
  await becomes(() => a.holds(other), false)
})
