import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { pausePrograms } from '../../../lib/adapters/kubernetes/pre-pull/pause-program.ts'
import { eventually } from '../../support/eventually.ts'
import { endBy, startOwned } from '../../support/processes.ts'
import { skipWithout } from '../../support/requirements.ts'
import { tempFolder } from '../../support/temp-folder.ts'

for (const [arch, emulator] of Object.entries({ x64: 'qemu-x86_64', arm64: 'qemu-aarch64' })) {
  const isNative = arch === process.arch
  const skip = !isNative && skipWithout(emulator)
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    it(`pause for ${arch} survives being suspended, and exits with code 0 on ${signal}`, {
      skip,
    }, async (test) => {
      await using folder = await tempFolder('pause')
      const file = join(folder.path, `pause-${arch}`)
      await writeFile(file, new Map(pausePrograms()).get(arch) ?? assert.fail(), { mode: 0o755 })
      const child = isNative ? startOwned(file, []) : startOwned(emulator, [file])
      test.after(() => endBy(child, 'SIGKILL'))
      const reaches = (state: 'S' | 'T') =>
        eventually(async () =>
          (await readFile(`/proc/${child.pid}/status`, 'utf8')).includes(`State:\t${state}`),
        )
      await reaches('S')
      child.kill('SIGSTOP')
      await reaches('T')
      child.kill('SIGCONT')
      await reaches('S')
      await endBy(child, signal)
      assert.equal(child.exitCode, 0)
    })
  }
}
