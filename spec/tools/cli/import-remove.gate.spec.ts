import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { lockImports } from '../../../lib/images/copies/lock.ts'
import { withWriter } from '../../../lib/images/copies/writer.ts'
import { storeImages } from '../../../lib/images/import/store-images.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { buildImage } from '../../support/oci-image.ts'
import { runToEnd, startOwned } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { starlingLine } from './on-terminal.ts'
import { runCli } from './run-cli.ts'

const repository = 'docker.io/library/app'
const base = await buildImage({ seed: 'base', layers: [{ sizeBytes: 1000 }] })

async function standaloneHost(test: TestContext) {
  const folder = await tempFolder('host')
  test.after(() => folder[Symbol.asyncDispose]())
  const at = (name: string) => join(folder.path, name)
  const store = { type: 'oci-layout', path: at('store') } as const
  await writeFile(at('registries.yaml'), 'mirrors: {docker.io: {}}')
  await writeFile(
    at('config.yaml'),
    JSON.stringify({ dataDir: at('data'), registries: at('registries.yaml'), store }),
  )
  const options = ['--config', at('config.yaml'), '--output', 'json']
  return {
    store,
    options,
    dataDir: at('data'),
    async pipe(name: string, seed: string, missingBytes = 0) {
      const image = await buildImage({ seed, base, layers: [{ sizeBytes: 200_000 }] })
      await writeOciArchive(at('app.tar'), [{ name, image }])
      const sizeBytes = Math.max(0, (await stat(at('app.tar'))).size - missingBytes)
      const line = `dd if=${at('app.tar')} iflag=count_bytes count=${sizeBytes} status=none | ${starlingLine('import', '-', ...options)}`
      return { image, ...(await runToEnd('sh', ['-c', line])) }
    },
    remove: (...args: string[]) => runCli('remove', ...args, ...options),
    pins: async () =>
      Object.fromEntries((await storeImages(store)).map(({ name, pinned }) => [name, pinned])),
    blobs: async () => new Set((await readdir(at('store/blobs/sha256'))).map((hex) => `sha256:${hex}`)),
  }
}

describe('on a standalone host', () => {
  it('an import from standard input unpins the previous build, and remove deletes both', async (test) => {
    const host = await standaloneHost(test)
    const { image: old } = await host.pipe('app:dev', 'old')
    const { image, stdout } = await host.pipe('app:dev', 'new')
    assert.deepEqual(JSON.parse(stdout)[0].images, [{ name: `${repository}:dev`, digest: image.root.digest }])
    const pins = {
      [`${repository}:dev`]: true,
      [`${repository}@${image.root.digest}`]: true,
      [`${repository}@${old.root.digest}`]: false,
    }
    const planned = await host.remove('app:dev', '--dry-run')
    assert.deepEqual(JSON.parse(planned.stdout)[0].names.sort(), Object.keys(pins).sort())
    assert.deepEqual(await host.pins(), pins)

    const { image: other } = await host.pipe('app:other', 'other')
    assert.deepEqual(await host.remove('app:dev'), planned)
    assert.deepEqual(await host.blobs(), new Set(other.blobs.keys()))
    assert.equal((await host.remove('app:dev')).code, 1)
  })

  it('remove --all-builds succeeds if a build vanishes before its turn, and fails if there was none', async (test) => {
    const host = await standaloneHost(test)
    await host.pipe('app:1', 'first')
    const { image } = await host.pipe('app:2', 'second')
    const lock = await lockImports(host.dataDir)
    const args = [starlingBin, 'remove', '--all-builds', 'app', ...host.options]
    const command = startOwned(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] })
    const closed = once(command, 'close')
    assert.match(`${await once(command.stderr ?? assert.fail(), 'data')}`, /waiting/)
    const names = [`${repository}:2`, `${repository}@${image.root.digest}`]
    await withWriter(host.store, (writer) => writer.removeImages(names))
    await lock.release()
    assert.deepEqual([(await closed)[0], await host.pins()], [0, {}])
    const { code, stderr } = await host.remove('--all-builds', 'app')
    assert.deepEqual([code, /does not hold (\S+);/.exec(stderr)?.[1]], [1, repository])
  })

  it('a bad stream stores nothing, even if it ends between two entries', async (test) => {
    const host = await standaloneHost(test)
    for (const [name, missingBytes, cause] of [
      ['app:dev', 1024, /truncated/],
      ['app:dev', 100_000, /truncated/],
      ['app:dev', 1_000_000, /empty/],
      ['localhost/app:dev', 0, /localhost/],
    ] as const) {
      const { code, stderr } = await host.pipe(name, 'bad', missingBytes)
      assert.match(stderr, cause)
      assert.deepEqual([code, await host.blobs()], [1, new Set()])
    }
  })
})
