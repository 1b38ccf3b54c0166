import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { scratchOwner } from '../../lib/adapters/hosts-toml/hosts-scratch.ts'
import { ownerOf } from '../../lib/adapters/hosts-toml/hosts-toml.ts'
import { initTrust } from '../../lib/cluster/trust/init.ts'
import { seededRng, simulationSeed } from '../sim/random.ts'
import { createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { endBy, runOrFail, startOwned } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'

const count = 150
const rng = seededRng(simulationSeed(1))
/** The number of complete files at which a process is killed. */
const killPoint = () => 1 + Math.floor(rng.next() * (count - 1))
const names = Array.from({ length: count }, (_, index) => `r${index}.test`)
const registriesOf = (mirrors: readonly string[]) =>
  `mirrors:\n${mirrors.map((name) => `  ${name}:\n`).join('')}`
const foreign = (name: string) => `server = "https://${name}/mine"\n`
const foreigners = names.filter((_, index) => index % 3 === 0)

/** The content of every file below a directory. */
async function tree(dir: string): Promise<Record<string, string>> {
  const entries = await readdir(dir, { recursive: true, withFileTypes: true }).catch(() => [])
  const files = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  return Object.fromEntries(files.map((file, index) => [file.slice(dir.length + 1), texts[index] ?? '']))
}

/** Counts the registries whose hosts.toml belongs to this node. */
async function done(certsDir: string): Promise<number> {
  const texts = await Promise.all(
    names.map((name) => readFile(join(certsDir, name, 'hosts.toml'), 'utf8').catch(() => '')),
  )
  return texts.filter((text) => ownerOf(text) === 'ours').length
}

/** Asserts that every hosts.toml is complete: either Starling's or the original file. */
async function assertWhole(certsDir: string): Promise<void> {
  for (const [path, text] of Object.entries(await tree(certsDir))) {
    if (!path.endsWith('/hosts.toml') || path.startsWith('.starling-')) continue
    const name = path.slice(0, path.indexOf('/'))
    assert.ok(ownerOf(text) === 'ours' || text === foreign(name), `${path} holds ${JSON.stringify(text)}`)
  }
}

describe('SIGKILL during', () => {
  let folder: TempFolder
  let certsDir = ''
  let configFile = ''

  before(async () => {
    folder = await tempFolder('kill')
    certsDir = join(folder.path, 'certs.d')
    configFile = join(folder.path, 'config.yaml')
    await initTrust({ dir: join(folder.path, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
    await writeFile(configFile, 'trust: {dir: trust/h}\ncertsDir: certs.d\nregistries: registries.yaml\n')
    await writeFile(join(folder.path, 'registries.yaml'), registriesOf(names))
  })
  after(() => folder?.[Symbol.asyncDispose]())

  const command = (name: 'configure' | 'cleanup') => [starlingBin, name, '--config', configFile]

  async function lay(): Promise<Record<string, string>> {
    await rm(certsDir, { recursive: true, force: true })
    for (const name of foreigners) {
      await mkdir(join(certsDir, name), { recursive: true })
      await writeFile(join(certsDir, name, 'hosts.toml'), foreign(name))
    }
    return tree(certsDir)
  }

  /** Starts the command and kills it when the number of Starling's files reaches `files`. Returns false if it had finished. */
  async function killedAt(name: 'configure' | 'cleanup', files: number): Promise<boolean> {
    const child = startOwned(process.execPath, command(name), { stdio: 'ignore' })
    const isThere = async () =>
      child.exitCode !== null ||
      (name === 'configure' ? (await done(certsDir)) >= files : (await done(certsDir)) <= files)
    await eventually(isThere, { timeoutMs: 30_000, intervalMs: 1, what: `the middle of ${name}` })
    await endBy(child, 'SIGKILL')
    if (child.signalCode !== 'SIGKILL') assert.equal(child.exitCode, 0)
    return child.signalCode === 'SIGKILL'
  }

  it('configure or cleanup leaves complete files, and the next run reaches the correct state', async () => {
    const original = await lay()
    await runOrFail(process.execPath, command('configure'))
    const wanted = await tree(certsDir)
    assert.equal(await done(certsDir), count)
    const kills: boolean[] = []
    for (let round = 0; round < 3; round += 1) {
      await lay()
      kills.push(await killedAt('configure', killPoint()))
      await assertWhole(certsDir)
      await runOrFail(process.execPath, command('configure'))
      assert.deepEqual(await tree(certsDir), wanted)
      kills.push(await killedAt('cleanup', killPoint()))
      await assertWhole(certsDir)
      await runOrFail(process.execPath, command('cleanup'))
      assert.deepEqual(await tree(certsDir), original)
    }
    assert.ok(kills.includes(true), 'every command finished before it was killed')
  })

  it('a reload leaves complete files, and the restarted node applies the current configuration', async () => {
    const configure = (config: object) => ({ ...config, manageHosts: true })
    await using cluster = await createCluster({ nodes: 1, mirrors: ['first.test'], configure })
    const node = cluster.node(0)
    const dir = join(node.dir, 'certs.d')
    await eventually(async () => (await readdir(dir)).includes('first.test'))
    for (let round = 0; round < 2; round += 1) {
      const mirrors = round % 2 === 0 ? names : ['first.test']
      await writeFile(`${node.registriesFile}.new`, registriesOf(mirrors))
      await rename(`${node.registriesFile}.new`, node.registriesFile)
      process.kill(node.pid ?? 0, 'SIGHUP')
      const middle = killPoint()
      await eventually(
        async () => (round % 2 === 0 ? (await done(dir)) >= middle : (await done(dir)) <= middle),
        { timeoutMs: 30_000, intervalMs: 1, what: 'the middle of a reload' },
      )
      await node.kill()
      await assertWhole(dir)
      await node.start()
      const wanted = round % 2 === 0 ? count : 0
      await eventually(
        async () => {
          const folders = (await readdir(dir)).filter((name) => !name.startsWith('.'))
          // A directory is created before its file.
          return folders.length === mirrors.length && (await done(dir)) === wanted
        },
        { timeoutMs: 30_000, what: 'certs.d matches the configuration' },
      )
      assert.equal((await node.fetch('/v2/')).status, 200)
      assert.deepEqual(
        Object.keys(await tree(dir)).filter((path) => path.split('/').some(scratchOwner)),
        [],
      )
    }
  })
})
