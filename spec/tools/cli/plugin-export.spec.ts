import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { writeArchive } from '../../../lib/base/archive/write-archive.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeKubectl, pluginFile } from '../../support/fake-kubectl.ts'
import { startOwned } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const archive = Buffer.concat(await Array.fromAsync(writeArchive([]))).toString()

/** @param starling shell code for the pod, in which `$archive` is the file of a complete archive */
async function withPod(test: TestContext, starling: string) {
  const folder = await tempFolder('plugin')
  test.after(() => folder[Symbol.asyncDispose]())
  const kubectl = await fakeKubectl(folder.path, `archive=${folder.path}/archive; ${starling}`)
  await kubectl.setPods(['a'])
  await writeFile(join(folder.path, 'archive'), archive)
  const dir = join(folder.path, 'my images')
  const file = join(dir, 'a.tar')
  await mkdir(dir)
  await writeFile(file, 'previous')
  return { ...kubectl, dir, file }
}

it('saves an archive that only its owner can read, or prints it', async (test) => {
  const { plugin, file, received } = await withPod(test, 'cat $archive')
  assert.equal((await plugin('export', `-o${file}`)).code, 0)
  assert.deepEqual([await readFile(file, 'utf8'), (await stat(file)).mode & 0o777], [archive, 0o600])
  assert.ok(!(await received()).some((word) => word.includes(file)))
  assert.partialDeepStrictEqual(await plugin('export', '--output', '-'), { code: 0, stdout: archive })
})

it('warns if the archive would not start Starling on every new node', async (test) => {
  const { plugin, file, setPods } = await withPod(test, 'cat $archive')
  const warnings = async (...args: string[]) =>
    (await plugin('export', '-o', file, ...args)).stderr.match(/Always|amd64,arm64/g)
  assert.equal(await warnings(), null)
  const architectures = ['arm64', 'amd64', 'arm64']
  await setPods(['a'], [], { imagePullPolicy: 'Always', nodes: ['a', 'b', 'c'], architectures })
  assert.deepEqual(await warnings(), ['Always', 'amd64,arm64'])
  assert.deepEqual(await warnings('--platform', 'linux/arm64'), ['Always'])
})

for (const [fault, starling, code] of [
  ['kubectl hides a broken connection', 'head -c -512 $archive', 3],
  ['the pod fails after its output', 'cat $archive; exit 1', 1],
] as const) {
  it(`keeps the previous file if ${fault}`, async (test) => {
    const { plugin, dir, file } = await withPod(test, starling)
    assert.equal((await plugin('export', '--output', file)).code, code)
    assert.deepEqual([await readdir(dir), await readFile(file, 'utf8')], [['a.tar'], 'previous'])
  })
}

it('leaves no partial file after Ctrl-C', async (test) => {
  const { env, dir, file, received } = await withPod(test, 'head -c 512 $archive; exec cat >/dev/null')
  const child = startOwned(pluginFile, ['export', '--output', file], { env, stdio: 'ignore' })
  child.ref()
  await eventually(async () => (await received()).includes('exec'))
  child.kill('SIGINT')
  assert.equal((await once(child, 'exit'))[0], 130)
  assert.deepEqual([await readdir(dir), await readFile(file, 'utf8')], [['a.tar'], 'previous'])
})

it('refuses an unusable output before the export starts', async (test) => {
  const { plugin, dir, file, received } = await withPod(test, 'cat $archive')
  for (const args of [[], ['-o', `${file}.gz`], ['-o', join(dir, 'absent', 'a.tar')]])
    assert.equal((await plugin('export', ...args)).code, 2)
  assert.ok(!(await received()).includes('exec'))
})

it("keeps the pod's command running until the archive has arrived", async (test) => {
  // Like the stream of kubectl exec, this loses the data that is in transit when the command exits.
  const { plugin, dir, file } = await withPod(
    test,
    `head -c -512 $archive
    { sleep 1; tail -c 512 $archive; } &
    case $* in *--attached=6*) cat >$archive.input ;; esac
    kill $! || true`,
  )
  await writeFile(join(dir, 'list'), 'app:1\n')
  const { code, stderr } = await plugin('export', '-f', join(dir, 'list'), '--output', file)
  assert.equal(code, 0, stderr)
  assert.equal(await readFile(file, 'utf8'), archive)
  assert.equal(await readFile(join(dir, '..', 'archive.input'), 'utf8'), 'app:1\n\n')
})

it("passes the pod's log through the pod that writes a support bundle", async (test) => {
  const { plugin, file } = await withPod(test, 'gzip')
  assert.match((await plugin('support-bundle', '--output', file)).stdout, /^Saved /)
  assert.equal(String(gunzipSync(await readFile(file))), 'log of a\nlog of a\n')
})

it('saves no support bundle that has lost its end', async (test) => {
  for (const [lostBytes, code] of [
    [4, 3],
    [0, 0],
  ]) {
    const { plugin, file } = await withPod(test, `gzip <$archive | head -c -${lostBytes}`)
    assert.equal((await plugin('support-bundle', '--output', file)).code, code)
    assert.equal((await readFile(file, 'utf8')) === 'previous', code !== 0)
  }
})
