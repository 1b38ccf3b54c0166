/** The script `prepare`, which builds the program for `npm pack` and for an installation from Git. `npm ci` skips it, because a clone runs from its sources. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from './project.ts'

if (!existsSync(join(projectDir, 'node_modules', 'rolldown'))) {
  process.stderr.write('starling: the build tools are not installed; run npm ci first\n')
  process.exit(1)
}
const { buildPackage } = await import('./build.ts')
await buildPackage(join(projectDir, 'dist'))
