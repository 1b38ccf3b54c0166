import { advice } from '../../base/core/advice.ts'
import { type CheckResult, mirrorBypassed, ok, warning, wrong } from '../../base/core/check-line.ts'
import type { Place } from '../../base/system/deployment-kind.ts'
import { sourceOfGenerated, type TemplateFacts } from './containerd-files.ts'
import {
  type ConfigFile,
  type ContainerdVersion,
  type CriSettings,
  criPlugins,
  criSettings,
  type Table,
  table,
} from './cri-settings.ts'
import { isInSnapRevision, snapRevisionAdvice } from './microk8s.ts'
import { sectionHeader, sectionLines } from './toml-edit.ts'

/** The TOML key path of `config_path`, which depends on the versions of the file and of containerd. */
export function configPathKeys(
  file: Pick<ConfigFile, 'content'>,
  [major]: ContainerdVersion,
): readonly string[] {
  const { version } = file.content
  const fileVersion = typeof version === 'number' ? version : 0
  const plugin =
    major < 2
      ? fileVersion < 2
        ? criPlugins.short
        : criPlugins.old
      : fileVersion === 2
        ? criPlugins.old
        : criPlugins.images
  return ['plugins', plugin, 'registry', 'config_path']
}

/** The version line that a new file gets. */
const newFileVersion = ([major]: ContainerdVersion) => (major < 2 ? 2 : 3)

const withoutSlash = (folder: string) => folder.replace(/(?<=.)\/+$/, '')

const foldersOf = ({ configPath }: CriSettings) => (configPath ?? '').split(':').map(withoutSlash)

/** Whether containerd keeps layers and reads `certsDir`, without relying on an unrelated setting. */
export const isSettled = (settings: CriSettings, certsDir: string): boolean =>
  readsFolder(settings, certsDir) &&
  (foldersOf(settings).length === 1 || settings.severalOnlyWith === undefined) &&
  !settings.discardsLayers

/** Whether CRI pulls use the hosts.toml files in `certsDir`. */
export function readsFolder(settings: CriSettings, certsDir: string): boolean {
  const folders = foldersOf(settings)
  return (
    settings.refusal === undefined &&
    settings.mirrors.length === 0 &&
    settings.tls.length === 0 &&
    folders.includes(withoutSlash(certsDir)) &&
    (folders.length === 1 || settings.readsSeveralFolders)
  )
}

/** Sections that conflict with `config_path`, each with its file. */
export function conflictingSections(files: readonly ConfigFile[], { mirrors, tls }: CriSettings): string[] {
  return registrySections(files).flatMap(({ path, keys, registry }) => [
    ...mirrors
      .filter((host) => host in table(registry.mirrors))
      .map((host) => `${sectionHeader([...keys, 'mirrors', host])} in ${path}`),
    ...tls
      .filter((host) => table(table(registry.configs)[host]).tls !== undefined)
      .map((host) => `${sectionHeader([...keys, 'configs', host, 'tls'])} in ${path}`),
  ])
}

/** Each file's `registry` table, under every historical plugin name. */
export function registrySections(
  files: readonly ConfigFile[],
): { readonly path: string; readonly keys: readonly string[]; readonly registry: Table }[] {
  return files.flatMap(({ path, content }) =>
    Object.values(criPlugins).map((plugin) => ({
      path,
      keys: ['plugins', plugin, 'registry'],
      registry: table(table(table(content.plugins)[plugin]).registry),
    })),
  )
}

/** Whether the file has a non-empty CRI section under any plugin name. */
export const hasCriSection = ({ content }: Pick<ConfigFile, 'content'>): boolean =>
  Object.values(criPlugins).some((plugin) => Object.keys(table(table(content.plugins)[plugin])).length > 0)

/** Instructions for applying `setting`, such as `key = "value"`, to `file`. A pod cannot edit the file itself. */
export function remedyOf(
  place: Place,
  file: string,
  setting: string,
  templates: readonly TemplateFacts[] = [],
): string {
  const generated = sourceOfGenerated(file, templates)
  if (generated !== undefined)
    return `on the host, set ${setting} in ${generated.source}${generated.service ? `, then restart ${generated.service}` : ''}`
  return place === 'machine'
    ? `run ${advice.command('configure --containerd')}, restart containerd`
    : `on the host, set ${setting} in ${file} or in its template, then restart containerd`
}

/** Instructions for a `config_path` that differs from `certsDir`. A chart value affects every node, so a pod first suggests `onHost`. */
export const mismatchRemedy = (place: Place, configPath: string, onHost: string): string =>
  place === 'machine'
    ? advice.set({ certsDir: configPath })
    : `${onHost}; only if every node reports this, instead run ${advice.plugin(`install --set containerd.certsDir=${configPath}`)}`

/**
 * Checks that CRI pulls use the hosts.toml files in `certsDir`, and suggests a fix if they do not.
 * @param files the main file first; empty if there is none
 * @param isLoaded containerd is running with these files, which overrides any prediction that it rejects them
 */
export function registryResult(
  files: readonly ConfigFile[],
  version: ContainerdVersion,
  certsDir: string,
  place: Place,
  isLoaded = false,
  templates: readonly TemplateFacts[] = [],
): CheckResult {
  const predicted = criSettings(files, version)
  const settings = isLoaded ? { ...predicted, refusal: undefined } : predicted
  const { configPath, refusal, severalOnlyWith } = settings
  const name = `containerd ${version.join('.')}`
  if (refusal !== undefined)
    return wrong(
      'CONTAINERD_CONFIG_INVALID',
      `${name} cannot start with this configuration: ${refusal}; correct that line`,
      mirrorBypassed,
    )
  const remedyIn = (file = 'its config.toml') =>
    remedyOf(place, file, `config_path = "${certsDir}"`, templates)
  const conflicts = conflictingSections(files, settings)
  if (conflicts.length > 0) {
    const effect =
      configPath === undefined
        ? 'containerd ignores hosts.toml while these sections exist'
        : 'these sections conflict with config_path, so the node becomes NotReady when containerd restarts'
    const file = files[0]?.path ?? ''
    // That command follows only the imports that a file names.
    const source = files.find(({ path, isImplied }) => isImplied && conflicts.at(-1)?.endsWith(path))
    const remedy =
      place === 'machine'
        ? `convert them with starling config from-containerd ${source?.path ?? file}, remove them, then run ${advice.command('configure --containerd')}`
        : `move them from the host's configuration to the chart's values; ${remedyIn(file)}`
    return wrong('MIRRORS_CONFLICT', `${effect}: ${conflicts.join(', ')}; ${remedy}`, mirrorBypassed)
  }
  const lines = registryLines(files[0], version, certsDir)
  const missing = (why: string, remedy = remedyIn(files[0]?.path)): CheckResult => ({
    ...wrong('CONFIG_PATH_WRONG', `${why}; ${remedy}`, mirrorBypassed),
    lines,
  })
  if (files.length === 0) {
    const elsewhere = ' (if the file is elsewhere, specify it with --containerd-config)'
    return missing(
      'containerd has no configuration, so it reads no hosts.toml',
      `${remedyIn()}${place === 'machine' ? elsewhere : ''}`,
    )
  }
  if (configPath === undefined) {
    const last = version[0] < 2 ? files.findLast(hasCriSection) : undefined
    const where =
      last === undefined || last === files[0]
        ? files[0]?.path
        : `${last.path}, which replaces the CRI section of all other files`
    return missing(`config_path is not set in ${where}, so containerd reads no hosts.toml`)
  }
  const several = foldersOf(settings).length > 1
  if (readsFolder(settings, certsDir)) {
    if (isInSnapRevision(certsDir)) return warning('CONFIG_PATH_UNCERTAIN', snapRevisionAdvice(certsDir))
    // Every version reads several directories while it discards layers.
    if (!several || settings.discardsLayers) return ok(`config_path is ${configPath}`)
    if (severalOnlyWith === undefined)
      return warning(
        'CONFIG_PATH_UNCERTAIN',
        `config_path is ${configPath}; containerd 2.1 and later ignore hosts.toml if it lists several directories`,
      )
    const why = `config_path lists several directories (${configPath}), which ${name} supports only while ${severalOnlyWith} is set`
    return { ...warning('CONFIG_PATH_UNCERTAIN', `${why}; ${remedyIn(files[0]?.path)}`), lines }
  }
  if (several) {
    const found = settings.isDefault
      ? `config_path is not set in ${files[0]?.path}, and the default in ${name} lists two directories`
      : `config_path lists several directories (${configPath})`
    return missing(`${found}, so ${name} reads no hosts.toml at all and every pull bypasses the mirror`)
  }
  if (isInSnapRevision(configPath))
    return wrong('CONFIG_PATH_WRONG', snapRevisionAdvice(configPath), mirrorBypassed)
  const setIn = registrySections(files).findLast(({ registry }) => registry.config_path === configPath)?.path
  return wrong(
    'CONFIG_PATH_WRONG',
    `config_path is ${configPath}, but Starling writes to ${certsDir}; ${mismatchRemedy(place, configPath, remedyIn(setIn))}`,
    mirrorBypassed,
  )
}

/** The TOML lines that a user should add to the main file. */
export function registryLines(
  file: ConfigFile | undefined,
  version: ContainerdVersion,
  certsDir: string,
): readonly string[] {
  const content = file?.content ?? { version: newFileVersion(version) }
  return [
    ...(file === undefined ? [`version = ${newFileVersion(version)}`] : []),
    ...sectionLines(configPathKeys({ content }, version), certsDir),
  ]
}
