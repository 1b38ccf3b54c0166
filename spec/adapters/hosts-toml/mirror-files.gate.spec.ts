import assert from 'node:assert/strict'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { appendFile, cp, mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'smol-toml'
import { cleanupHosts, configureHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { refusedPulls } from '../../../lib/adapters/hosts-toml/hosts-coverage.ts'
import { createHostsTomlSync } from '../../../lib/adapters/hosts-toml/hosts-toml-sync.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { initTrust } from '../../../lib/cluster/trust/init.ts'
import { createMetrics } from '../../../lib/node/ops/metrics.ts'
import { withdrawIfBroken } from '../../../lib/node/withdraw.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { dyingDisk } from './dying-disk.ts'

const mirrors = 'mirrors: {a.test: {}, b.test: {endpoint: ["https://cache.test"]}}'
const registries = parseRegistries(mirrors, 'r.yaml')
const log = recordingLog()

describe('the TLS files that hosts.toml names', () => {
  let folder: TempFolder
  let count = 0
  before(async () => {
    folder = await tempFolder('mirror-files')
    const nodes = ['first', 'renewed'].map((name) => ({ name, addresses: ['127.0.0.1'] }))
    await initTrust({ dir: join(folder.path, 'trust'), nodes })
    await writeFile(join(folder.path, 'registries.yaml'), mirrors)
  })
  after(() => folder[Symbol.asyncDispose]())

  /** The trust files are in the data directory. */
  async function setUp() {
    const trustDir = 'data/issued'
    const dir = join(folder.path, String(++count))
    const text = `{dataDir: data, certsDir: certs.d, registries: ../registries.yaml, manageHosts: true, private: [], resolveTags: true, trust: {dir: ${trustDir}}}`
    const config = parseConfig(text, 'c.yaml', { hostname: 'h', folder: dir })
    const { certsDir } = config
    const issue = (name: string) =>
      cp(join(folder.path, 'trust', name), join(dir, trustDir), { recursive: true })
    const sync = createHostsTomlSync({ log, metrics: createMetrics({ log, spegel: undefined }).metrics })
    const hostsOf = async (registry: string) =>
      Object.keys(
        parse(await readFile(join(certsDir, registry, 'hosts.toml'), 'utf8').catch(() => '')).host ?? {},
      )
    await issue('first')
    return {
      config,
      certsDir,
      issue,
      sync,
      hostsOf,
      client: join(certsDir, '.starling.client.pem'),
      poll: () => sync.write({ config, registries }),
      refused: () => refusedPulls(certsDir, registries),
    }
  }

  it("are the file itself, which is private, follows a renewal and lacks the node's key", async () => {
    const { config, certsDir, issue, poll, sync, refused, hostsOf } = await setUp()
    const file = join(certsDir, 'a.test/hosts.toml')
    await poll()
    await issue('renewed')
    await poll()
    const text = await readFile(file, 'utf8')
    const read = (path: string) => readFile(path, 'utf8')
    assert.ok(text.includes(await read(config.trust.clientCert)))
    assert.ok(
      new X509Certificate(text).verify(new X509Certificate(await read(config.trust.clientCert)).publicKey),
    )
    assert.ok(!createPrivateKey(text).equals(createPrivateKey(await read(config.trust.clientKey))))
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    assert.deepEqual(
      (await readdir(certsDir, { recursive: true })).filter((name) => name.endsWith('.pem')),
      [],
    )
    await rm(config.dataDir, { recursive: true })
    await poll()
    assert.deepEqual(
      [await refused(), sync.problem(), await hostsOf('a.test'), await read(file)],
      [undefined, undefined, ['https://127.0.0.1:6443'], text],
    )
  })

  it('are restored if the material in the file is damaged', async () => {
    const { certsDir, poll, refused } = await setUp()
    await poll()
    for (const file of ['a.test', 'b.test'].map((name) => join(certsDir, name, 'hosts.toml')))
      await writeFile(file, (await readFile(file, 'utf8')).replace(/KEY-----\n.*/, 'KEY-----'))
    assert.notEqual(await refused(), undefined)
    await poll()
    assert.equal(await refused(), undefined)
  })

  it('stay usable in a moved certs.d', async () => {
    const { certsDir, poll } = await setUp()
    await poll()
    await rename(certsDir, `${certsDir}.moved`)
    assert.equal(await refusedPulls(`${certsDir}.moved`, registries), undefined)
  })

  it("lose the copies of the node's key that 0.14.0 made for redirects, once no file names them", async () => {
    const { config, certsDir, poll, refused, client } = await setUp()
    await poll()
    const own = join(certsDir, 'own.test/hosts.toml')
    const pems = [config.trust.clientCert, config.trust.clientKey].map((file) => readFile(file, 'utf8'))
    await writeFile(client, (await Promise.all(pems)).join('\n'), { mode: 0o600 })
    await mkdir(join(certsDir, 'own.test'))
    await writeFile(own, `[host."https://127.0.0.1:6443"]\nclient = "${client}"\n`)
    await configureHosts({ config, registries })
    assert.deepEqual([existsSync(client), await refused()], [true, undefined])
    await rm(own)
    await configureHosts({ config, registries })
    assert.equal(existsSync(client), false)
  })

  it('are withdrawn at startup only if an entry that names the trust files is broken', async () => {
    const { config, refused, hostsOf } = await setUp()
    await configureHosts({ config: { ...config, manageHosts: false }, registries })
    await withdrawIfBroken(config, log)
    assert.equal((await hostsOf('a.test')).length, 1)
    await rm(config.dataDir, { recursive: true })
    assert.notEqual(await refused(), undefined)
    await withdrawIfBroken(config, log)
    assert.equal(await refused(), undefined)
  })

  it('are removed from an edited file too', async () => {
    const { config, certsDir, poll, refused } = await setUp()
    await poll()
    await appendFile(join(certsDir, 'a.test', 'hosts.toml'), '# edited\n')
    await configureHosts({ config, registries, withoutMirror: true })
    assert.equal(await refused(), undefined)
    assert.equal(
      await readFile(join(certsDir, 'a.test', 'hosts.toml'), 'utf8'),
      'server = ""\n[host]\n# edited\n',
    )
    await cleanupHosts({ certsDir })
    assert.deepEqual(await readdir(certsDir), ['.made-by-starling', 'a.test'])
  })

  it('are usable after a crash between any two writes', async () => {
    const { config, certsDir, refused } = await setUp()
    for (let step = 1, isDone = false; !isDone; step++) {
      const { disk } = dyingDisk(step)
      isDone = await configureHosts({ config, registries, disk })
        .then(() => cleanupHosts({ certsDir, disk }))
        .then(
          () => true,
          () => false,
        )
      assert.equal(await refused(), undefined, `step ${step}`)
      await cleanupHosts({ certsDir })
      assert.equal(existsSync(certsDir), false, `step ${step}`)
    }
  })
})
