import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { runOrFail } from './processes.ts'
import { tempFolder } from './temp-folder.ts'

/** Prints the result of an expression on a machine whose only containerd is this version from Debian sid. */
async function withFetched(version: string, expression: string) {
  await using cache = await tempFolder('releases')
  const binDir = join(cache.path, 'starling-tests', 'containerd', 'sid')
  await mkdir(binDir, { recursive: true })
  await writeFile(join(binDir, 'containerd'), `#!/bin/sh\necho containerd ${version}\n`, { mode: 0o755 })
  const script = `import * as all from '${import.meta.resolve('./containerd-release.ts')}'; console.log(${expression})`
  const env = { PATH: binDir, XDG_CACHE_HOME: cache.path, STARLING_TESTS_OFFLINE: '1' }
  return await runOrFail(process.execPath, ['--input-type=module', '--eval', script], { env })
}

for (const expression of ['(await all.newestContainerd())', '(await all.containerdReleases()).at(-1)']) {
  test(`a new version is used, and named in a warning: ${expression}`, async () => {
    const { stdout, stderr } = await withFetched('9.0.1', `${expression}.version`)
    assert.equal(stdout.trim(), '9.0.1')
    assert.match(stderr, /UNVERIFIED_CONTAINERD.* 9\.0\.1 /)
  })
}

test('a verified version causes no warning', async () => {
  const { stderr } = await withFetched('2.1.9', 'await all.containerdReleases()')
  assert.doesNotMatch(stderr, /UNVERIFIED_CONTAINERD/)
})
