import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pausePrograms } from '../lib/adapters/kubernetes/pre-pull/pause-program.ts'

/** Writes `pause-x64` and `pause-arm64`. Manifests that users have saved from versions up to 0.6.0 copy these files. */
export async function writePausePrograms(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true })
  for (const [arch, program] of pausePrograms()) {
    const file = join(directory, `pause-${arch}`)
    await writeFile(file, program)
    await chmod(file, 0o755)
  }
}
