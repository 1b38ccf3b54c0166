import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { appendFile, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { cleanupHosts, configureHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { nodeHostsDisk } from '../../../lib/adapters/hosts-toml/hosts-disk.ts'
import { readHosts } from '../../../lib/adapters/hosts-toml/hosts-folder.ts'
import { withoutTls } from '../../../lib/adapters/hosts-toml/hosts-pem.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { restoreFiles } from '../../support/recorded-files.ts'
import { mirror, startCertsLab, tree } from './certs-lab.ts'
import { recordedCerts, restoreCerts } from './recorded-certs.ts'

const lab = await startCertsLab()
after(() => lab[Symbol.asyncDispose]())
/** No containerd reads these files. */
const disk = { ...nodeHostsDisk, settle: async () => {} }

/** The modes and texts, without the times, the loopback certificates and the operator's own backups. */
async function contentOf(certsDir: string) {
  if (!existsSync(certsDir)) return undefined
  const entries = Object.entries(await tree(certsDir))
    .filter(([path]) => !/\.bak$|^_starling-kept\./.test(path))
    .map(([path, text]) => [
      path,
      withoutTls(text)
        .replace(/ [\d.]* /, ' ')
        .replace(/# sha256:.*/, ''),
    ])
  return { ...Object.fromEntries(entries), '.': (await stat(certsDir)).mode }
}

async function operatorFilesIn(certsDir: string) {
  const found = (await readHosts(certsDir)).filter(({ isCreated }) => !isCreated)
  return found.map(({ folder, original, link }) => [folder, original?.text, original?.mode, link?.text])
}

for (const [index, recorded] of recordedCerts.entries())
  describe(`${recorded.name}, as ${recorded.release} left it`, () => {
    const dir = join(lab.path, String(index))
    const certsDir = join(dir, recorded.path)
    const mirrors = Object.fromEntries(recorded.mirrors.map((name) => [name, {}]))
    const options = {
      config: lab.configOf(certsDir, 'manageHosts: true\nresolveTags: current'),
      registries: parseRegistries(JSON.stringify({ mirrors }), 'registries.yaml'),
      dockerDir: '/nowhere',
      usedRegistries: ['copy.test'],
      disk,
    }
    const configure = async () => assert.deepEqual((await configureHosts(options)).refused, [])
    const cleanup = async () => assert.deepEqual((await cleanupHosts({ certsDir, disk })).refused, [])
    const clear = () => rm(dir, { recursive: true, force: true })
    const restore = () =>
      clear().then(() => restoreCerts(certsDir, recorded, { dir, mirror: new URL(mirror).host }))

    /** The result must be the same as if the release had never run. */
    async function assertSame(act: () => Promise<unknown>): Promise<void> {
      await clear()
      await restoreFiles(certsDir, recorded.before)
      const expected = [await act(), await contentOf(certsDir)]
      await restore()
      assert.deepEqual([await act(), await contentOf(certsDir)], expected)
    }

    it("shows the operator's files to an inspection, and stays unchanged in a dry run", async () => {
      await restoreFiles(certsDir, recorded.before)
      const expected = await operatorFilesIn(certsDir)
      await restore()
      const written = await tree(certsDir)
      assert.deepEqual(await operatorFilesIn(certsDir), expected)
      await configureHosts({ ...options, dryRun: true })
      await cleanupHosts({ certsDir, dryRun: true })
      assert.deepEqual(await tree(certsDir), written)
    })

    it('is converted by one run of configure', () => assertSame(configure))

    it('is restored by cleanup', () => assertSame(cleanup))

    it('is restored by cleanup after its conversion', () => assertSame(() => configure().then(cleanup)))

    const own = 'upstream.test:5000/hosts.toml'
    if (own in recorded.before)
      it("keeps the operator's comment in a generated file", async () => {
        await restore()
        await appendFile(join(certsDir, own), '# Note\n')
        await configure()
        await cleanup()
        assert.equal(await readFile(join(certsDir, own), 'utf8'), `${recorded.before[own]?.text}# Note\n`)
      })
  })
