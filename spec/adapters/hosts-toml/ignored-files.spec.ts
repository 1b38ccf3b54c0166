import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { cleanupHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { asideDirs } from '../../../lib/adapters/hosts-toml/ignored-files.ts'
import { type CertsLab, type Files, startCertsLab } from './certs-lab.ts'
import { endpointsOf, isMirror } from './histories/endpoints.ts'

const cache = '[host."https://cache.test"]\n'
const mirrors = 'mirrors: {r.test: }'

let lab: CertsLab
before(async () => {
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

/** A `certs.d` in which Starling has created the directory of `r.test`. */
async function setUp(files: Files = { '_default/hosts.toml': cache }) {
  const certsDir = await lab.layReadable(files)
  const at = (...names: string[]) => join(certsDir, ...names)
  const update = () => lab.configure(certsDir, mirrors)
  await update()
  return {
    certsDir,
    at,
    update,
    cleanUp: () => cleanupHosts({ certsDir }),
    modeOf: (name: string) => fs.statSync(at(name)).mode & 0o777,
    hosts: () => endpointsOf(certsDir, 'r.test').flatMap((one) => (isMirror(one) ? [] : one.host)),
  }
}

describe('a file that containerd ignores', () => {
  it('survives cleanup under another name, and returns with its directory', async () => {
    const { certsDir, at, update, cleanUp, hosts } = await setUp()
    fs.writeFileSync(at('r.test/notes.txt'), 'mine')
    await cleanUp()
    assert.deepEqual(hosts(), ['cache.test', 'r.test'])
    const kept = (await asideDirs(certsDir)).flatMap((dir) => fs.readdirSync(dir))
    assert.deepEqual(kept, ['notes.txt'])
    await update()
    assert.deepEqual(fs.readdirSync(certsDir), ['_default', 'r.test'])
    assert.equal(fs.readFileSync(at('r.test/notes.txt'), 'utf8'), 'mine')
  })

  it('is not reported as a registry if it is directly in certs.d', async () => {
    const certsDir = await lab.lay({ README: 'text', 'backup.tar': 'data' })
    const all = 'mirrors: {"*": }'
    const { notes, refused } = await lab.configure(certsDir, all)
    assert.deepEqual([notes, refused, await lab.apart(certsDir, all)], [[], [], undefined])
  })

  for (const how of ['a hosts.toml', 'a link'])
    it(`stays in place once ${how} of another directory names it`, async () => {
      const { at, cleanUp } = await setUp({ 'own.test/hosts.toml': cache })
      fs.copyFileSync(lab.ca, at('r.test/ca.pem'))
      if (how === 'a link') fs.symlinkSync('../r.test/ca.pem', at('own.test/ca.crt'))
      else fs.appendFileSync(at('own.test/hosts.toml'), 'ca = "../r.test/ca.pem"\n')
      await cleanUp()
      assert.deepEqual(fs.readdirSync(at('r.test')), ['ca.pem'])
    })
})

describe("a directory that 0.13.0 has taken for the operator's", () => {
  for (const isStopped of [false, true])
    for (const hasCopy of [true, false])
      it(`${hasCopy ? 'follows _default again if it has a copy of its first file' : 'stays theirs without evidence'}${isStopped ? ', after a stop' : ''}`, async () => {
        const { at, update, cleanUp, hosts, modeOf } = await setUp()
        const first = fs.readFileSync(at('r.test/hosts.toml'))
        // A certificate has the effect that every file had in that version.
        fs.copyFileSync(lab.ca, at('r.test/ca.crt'))
        await (isStopped ? cleanUp() : update())
        fs.rmSync(at('r.test/ca.crt'))
        fs.chmodSync(at('r.test'), 0o700)
        fs.writeFileSync(at('r.test/hosts.toml.bak'), hasCopy ? first : cache)
        for (const step of [update, update]) await step()
        const expected = hasCopy ? ['cache.test', 'r.test'] : ['r.test']
        assert.deepEqual([hosts(), modeOf('r.test')], [expected, hasCopy ? 0o755 : 0o700])
        await cleanUp()
        assert.deepEqual(hosts(), expected)
      })
})

describe("Starling's directories", () => {
  it("are readable whatever the umask or their earlier mode is, unlike the operator's", async (t) => {
    const umask = process.umask(0o077)
    t.after(() => process.umask(umask))
    const certsDir = join(await lab.lay({}), 'etc/certs.d')
    const dirs = ['.', 'r.test', '_starling.link.test@own.test', 'own.test'].map((name) =>
      join(certsDir, name),
    )
    const modes = (paths: string[]) => paths.map((path) => fs.statSync(path).mode & 0o777)
    const update = () => lab.configure(certsDir, 'mirrors: {r.test: , own.test: , link.test: }')
    await lab.configure(certsDir, mirrors)
    fs.mkdirSync(join(certsDir, 'own.test'))
    fs.symlinkSync('own.test', join(certsDir, 'link.test'))
    await update()
    assert.deepEqual(modes([join(certsDir, '..'), ...dirs]), [0o755, 0o755, 0o755, 0o755, 0o700])
    for (const dir of dirs) fs.chmodSync(dir, 0o700)
    await update()
    assert.deepEqual(modes(dirs), [0o755, 0o755, 0o755, 0o700])
  })

  it("do not expose credentials that only their source's directory hides", async () => {
    const { modeOf } = await setUp({
      '_default/hosts.toml': `${cache}header = { authorization = "secret" }\n`,
    })
    assert.equal(modeOf('r.test/hosts.toml'), 0o600)
  })
})
