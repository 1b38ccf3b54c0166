import { link, lstat, mkdir, readFile, realpath, rename, rm, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { advice } from '../../base/core/advice.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { replaceFile, syncFolder } from '../../base/system/replace-file.ts'
import { type ConfigText, readExistingFiles } from './containerd-config.ts'
import {
  type ConfigChange,
  generatedHeader,
  generatorOf,
  planContainerd,
  revertEdits,
} from './containerd-plan.ts'
import { type ContainerdVersion, criSettings } from './cri-settings.ts'
import { nodeadmFolder, planNodeadm, removeNodeadm } from './nodeadm-file.ts'
import { readsFolder, registryLines, registryResult, remedyOf } from './registry-advice.ts'

/** The backup that `starling cleanup` restores. */
const keptName = (path: string) => `${path}.kept-by-starling`

const refuse = (file: string, message: string, hint?: string) =>
  new StarlingError('CONFIG_INVALID', message, { hint, position: { file } })

/** Why `planContainerd` has no plan. */
function refusalOf(
  files: readonly ConfigText[],
  mainFile: string,
  version: ContainerdVersion,
  certsDir: string,
): StarlingError {
  const { verdict, detail, lines } = registryResult(files, version, certsDir, 'machine')
  if (verdict === 'wrong' && lines === undefined) return refuse(mainFile, detail)
  const generator = generatorOf(files[0]?.text ?? '')
  if (generator !== undefined) {
    const hint = `set config_path in its template, or set ${advice.key('certsDir')} to the certs.d directory of ${generator}`
    return refuse(mainFile, `${generator} regenerates this file at every start`, hint)
  }
  return refuse(
    mainFile,
    'cannot edit this file automatically because of its TOML layout',
    `add ${registryLines(files[0], version, certsDir)
      .map((line) => line.trim())
      .join(' ')}`,
  )
}

/** The hosts.toml directories that CRI pulls currently use. */
export function foldersRead(files: readonly ConfigText[], version: ContainerdVersion): readonly string[] {
  const { configPath = '', readsSeveralFolders } = criSettings(files, version)
  const folders = configPath.split(':').filter((folder) => folder !== '')
  return folders.length === 1 || readsSeveralFolders ? folders : []
}

/**
 * Applies `planContainerd`, backs up the edited files and returns the changes. They take effect when containerd
 * restarts.
 * @throws StarlingError CONFIG_INVALID, including when a manual edit is required
 */
export async function setConfigPath(options: {
  readonly file: string
  readonly version: ContainerdVersion
  readonly dropInDir?: string | undefined
  readonly certsDir: string
  readonly dryRun: boolean
  /** Starling keeps the layers, so a containerd that reads `certsDir` needs no change. */
  readonly retainLayers?: boolean | undefined
  /** Defaults to the location on EKS nodes. */
  readonly nodeadmDir?: string
}): Promise<readonly ConfigChange[]> {
  const { file, version, certsDir, dryRun, nodeadmDir = nodeadmFolder } = options
  const files = await readExistingFiles(file, options)
  if (options.retainLayers && readsFolder(criSettings(files, version), certsDir)) return []
  const plan = planContainerd(files, file, version, certsDir)
  if (plan === undefined) throw refusalOf(files, file, version, certsDir)
  const changes = [...plan, ...(await planNodeadm(nodeadmDir, version, certsDir))]
  if (!dryRun) for (const change of changes) await write(change)
  return changes
}

async function write({ path, before, after }: ConfigChange): Promise<void> {
  await onDisk(path, async (real) => {
    if (after === undefined) return unlink(real)
    await mkdir(dirname(real), { recursive: true })
    const mode = (await lstat(real).catch(() => undefined))?.mode
    if (mode !== undefined && before?.startsWith(generatedHeader) !== true) {
      await rm(keptName(real), { force: true })
      await link(real, keptName(real))
    }
    await replaceFile(real, after, mode ?? 0o644)
  })
}

/**
 * Reverts `setConfigPath` for this `certsDir`.
 * @throws StarlingError CONFIG_INVALID
 */
export async function restoreConfigPath(
  file: string,
  certsDir: string,
  dryRun: boolean,
  { nodeadmDir = nodeadmFolder, dropInDir }: { nodeadmDir?: string; dropInDir?: string | undefined } = {},
): Promise<ConfigChange[]> {
  const changes = await removeNodeadm(nodeadmDir)
  if (!dryRun) for (const change of changes) await write(change)
  for (const { path, text: before } of await readExistingFiles(file, { dropInDir })) {
    await onDisk(path, async (real) => {
      const kept = await readFile(keptName(real), 'utf8').catch(() => undefined)
      if (kept === undefined && !before.startsWith(generatedHeader)) return
      const after = revertEdits(before, kept, certsDir)
      if (after === before && after !== kept) return
      if (after !== before) changes.push({ path, before, after })
      if (dryRun) return
      if (after === undefined) await unlink(real)
      else if (after === kept) await rename(keptName(real), real)
      else await replaceFile(real, after, (await lstat(real)).mode)
      // The backup remains if the file was edited since, or if both names are hard links to one file.
      await rm(keptName(real), { force: true })
    })
  }
  return changes
}

/** Runs `act` on the resolved path, fsyncs its directory and converts errors to user-facing ones. */
async function onDisk(path: string, act: (real: string) => Promise<void>): Promise<void> {
  try {
    const real = await realpath(path).catch(() => path)
    await act(real)
    await syncFolder(dirname(real))
  } catch (error) {
    const code = systemErrorCode(error)
    const message = `cannot modify the file (${code ?? String(error)})`
    if (deploymentKind() === 'pod')
      throw refuse(
        path,
        `${message} from a pod`,
        remedyOf('pod', path, `the lines that the check command prints`),
      )
    throw refuse(path, message, code === 'EROFS' ? 'the file system is read-only' : 'run as root')
  }
}
