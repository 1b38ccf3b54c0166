import { cp, mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runToEnd } from '../processes.ts'
import { projectDir } from '../project.ts'
import { tempFolder } from '../temp-folder.ts'

/** Node.js follows a link, so the code must be copied to import the changed files. */
const copied = ['bin', 'lib', 'scripts', 'spec', 'package.json']

export type Workspace = Awaited<ReturnType<typeof createWorkspace>>

/** A temporary copy of the repository. */
export async function createWorkspace(variables: NodeJS.ProcessEnv = {}) {
  const scratch = await tempFolder('mutate')
  const at = (path: string) => join(scratch.path, path)
  for (const name of await readdir(projectDir)) {
    if (copied.includes(name)) await cp(join(projectDir, name), at(name), { recursive: true })
    else if (!['.git', '.tmp', 'dist'].includes(name)) await symlink(join(projectDir, name), at(name))
  }
  await mkdir(at('tmp'))
  const env = { ...process.env, ...variables, NODE_COMPILE_CACHE: at('cache'), TMPDIR: at('tmp') }
  return {
    ...scratch,
    at,
    write: (path: string, text: string) => writeFile(at(path), text),
    /** Runs a spec until its first failure. The code is null after the timeout. */
    run(spec: string, timeoutMs: number) {
      const args = ['--test-reporter=./spec/support/mutate/first-failure.ts', spec]
      return runToEnd(process.execPath, args, { cwd: scratch.path, env, timeoutMs })
    },
  }
}

/** Gives each item to the next free workspace. */
export async function distribute<T>(
  workspaces: readonly Workspace[],
  items: readonly T[],
  work: (workspace: Workspace, item: T) => Promise<void>,
): Promise<void> {
  const waiting = items.values()
  await Promise.all(
    workspaces.map(async (workspace) => {
      for (const item of waiting) await work(workspace, item)
    }),
  )
}
