import { cp, mkdir, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { buildExecutable, executableName, hostPlatform } from '../../scripts/executables.ts'
import { stampVersion } from '../../scripts/release-stamp.ts'
import { builtBin } from './built.ts'
import { readPackageFile } from './project.ts'

/**
 * Creates the directory `dir` as a user's complete `PATH`, with only the plugin's executable, kubectl and Helm.
 * @param options.version another version number for the current code
 */
export async function installExecutable(
  dir: string,
  tools: { readonly kubectl: string; readonly helm: string },
  { platform = hostPlatform(), version = readPackageFile().version } = {},
): Promise<string> {
  let dist = dirname(dirname(await builtBin()))
  if (version !== readPackageFile().version) {
    await cp(dist, `${dir}-package`, { recursive: true, verbatimSymlinks: true })
    dist = `${dir}-package`
    await stampVersion(dist, readPackageFile().version, version)
  }
  await mkdir(dir)
  await buildExecutable(dist, platform, join(dir, executableName))
  for (const name of ['kubectl', 'helm'] as const) await symlink(tools[name], join(dir, name))
  return dir
}
