import { globSync } from 'node:fs'
import { join } from 'node:path'
import { runToEnd } from '../processes.ts'
import { projectDir } from '../project.ts'

/** Hundreds of processes load the same modules. Node.js's compile cache saves a fifth of their CPU time. */
export const compileCacheEnv = { NODE_COMPILE_CACHE: join(projectDir, '.tmp', 'compiled') }

/**
 * Strips the types of these files and their imports in one process, without running them. Otherwise each spec would spend
 * 0.1 CPU seconds on loading the type stripper. A file that cannot be loaded reports its error when it runs.
 * @param nodeFlags those of the specs, because Node.js keeps a separate cache for each set of flags
 */
export async function fillCompileCache(
  files: readonly string[],
  nodeFlags: readonly string[],
): Promise<void> {
  // Workers and dynamic imports load sources that no spec imports.
  const paths = [...files, ...globSync('lib/**/*.ts', { cwd: projectDir, exclude: ['**/*.d.ts'] })]
  // Node.js compiles all imports before it evaluates the first one.
  const modules = ['data:text/javascript,process.exit()', ...paths.map((file) => `./${file}`)]
  await runToEnd(process.execPath, [...nodeFlags, '--input-type=module'], {
    cwd: projectDir,
    env: { ...compileCacheEnv, ...process.env },
    input: modules.map((module) => `import ${JSON.stringify(module)}`).join('\n'),
  })
}
