import type { ConfigText } from './containerd-config.ts'
import { isK0sFile, k0sDropInDir, sourceOfGenerated, talosFile, talosPatchFile } from './containerd-files.ts'
import { type ConfigChange, layersPath, planContainerd } from './containerd-plan.ts'
import { type ContainerdVersion, criPlugins, criSettings } from './cri-settings.ts'
import { configPathKeys, conflictingSections, readsFolder } from './registry-advice.ts'
import { sectionLines, valueAt } from './toml-edit.ts'

/** The lines that an operator must set in one file. They contain none of its current values. */
export interface ContainerdEdit {
  readonly file: string
  readonly isNew: boolean
  readonly lines: readonly string[]
  /** The sections that the operator must remove first, each with its file. Beside the new lines, they would stop CRI. */
  readonly conflicts?: readonly string[]
}

const settingPaths = (retainLayers: boolean) =>
  Object.values(criPlugins).flatMap((plugin) => [
    ...(retainLayers ? [] : [layersPath(plugin)]),
    ['plugins', plugin, 'registry', 'config_path'],
  ])

/**
 * Every edit that containerd needs to read `certsDir` and keep its layers, including those that only the other edits make necessary.
 * Empty for K3s and RKE2, whose templates are not TOML.
 * @param files the main file first; empty if there is none
 * @param certsDir undefined if the platform configures mirrors itself
 * @param retainLayers Starling keeps the layers, so only `config_path` matters
 */
export function containerdEdits(
  files: readonly ConfigText[],
  mainFile: string,
  version: ContainerdVersion,
  certsDir: string | undefined,
  retainLayers = false,
): ContainerdEdit[] {
  if (retainLayers && (certsDir === undefined || readsFolder(criSettings(files, version), certsDir)))
    return []
  const isGenerated = sourceOfGenerated(mainFile, []) !== undefined
  const changes =
    isGenerated || certsDir === undefined ? undefined : planContainerd(files, mainFile, version, certsDir)
  if (changes !== undefined)
    return changes.map((change) => editOf(change, retainLayers)).filter(({ lines }) => lines.length > 0)
  const lines = missingLines(files, version, certsDir, retainLayers)
  if (lines.length === 0) return []
  const conflicts = certsDir === undefined ? [] : conflictingSections(files, criSettings(files, version))
  const edit = { isNew: false, lines, ...(conflicts.length > 0 && { conflicts }) }
  if (mainFile === talosFile) return [{ ...edit, file: talosPatchFile }]
  if (!isK0sFile(mainFile)) return isGenerated ? [] : [{ ...edit, file: mainFile }]
  const header = `version = ${files[0]?.content.version ?? 2}`
  return [{ ...edit, file: `${k0sDropInDir}/starling.toml`, isNew: true, lines: [header, ...lines] }]
}

function editOf({ path, before, after = '' }: ConfigChange, retainLayers: boolean): ContainerdEdit {
  const version = before === undefined ? valueAt(after, ['version']) : undefined
  const lines = settingPaths(retainLayers).flatMap((keys) => {
    const value = valueAt(after, keys) as string | boolean | undefined
    return value === undefined || value === valueAt(before ?? '', keys) ? [] : sectionLines(keys, value)
  })
  return {
    file: path,
    isNew: before === undefined,
    lines: version === undefined ? lines : [`version = ${version}`, ...lines],
  }
}

/** The settings in the main file's format, for a file that `planContainerd` cannot edit. */
function missingLines(
  files: readonly ConfigText[],
  version: ContainerdVersion,
  certsDir: string | undefined,
  retainLayers: boolean,
): string[] {
  const settings = criSettings(files, version)
  const keys = configPathKeys(files[0] ?? { content: {} }, version)
  const hasPath =
    certsDir === undefined || (readsFolder(settings, certsDir) && settings.configPath === certsDir)
  return [
    ...(settings.discardsLayers && !retainLayers ? sectionLines(layersPath(keys[1] ?? ''), false) : []),
    ...(hasPath ? [] : sectionLines(keys, certsDir)),
  ]
}
