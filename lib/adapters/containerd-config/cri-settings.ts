import { isObject } from '../../base/core/is-object.ts'

/**
 * Computes the effective CRI image settings from containerd's configuration files. The result depends on containerd's
 * version and on each file's `version` (containerd's `LoadConfig` and plugin migrations). Tests compare this model with
 * real binaries.
 */

export type Table = Readonly<Record<string, unknown>>

export const table = (value: unknown): Table => (isObject(value) ? value : {})

/** One parsed file. */
export interface ConfigFile {
  readonly path: string
  readonly content: Table
  /** Containerd loads this drop-in by default, so no file names it. */
  readonly isImplied?: true
}

/** Such as [1, 7] for containerd 1.7.24. */
export type ContainerdVersion = readonly [major: number, minor: number]

export interface CriSettings {
  /** Why containerd would refuse to start with these files, if it would. */
  readonly refusal: string | undefined
  /** The effective `config_path`, including containerd's default. */
  readonly configPath: string | undefined
  /** No file sets `config_path` in a section that containerd reads. */
  readonly isDefault: boolean
  /** Registries under `mirrors`, which conflicts with `config_path`. */
  readonly mirrors: readonly string[]
  /** Registries whose `configs.*.tls` conflicts with `config_path`. */
  readonly tls: readonly string[]
  /** Whether a `config_path` with several directories works. If false, containerd searches none of them. */
  readonly readsSeveralFolders: boolean
  /** The setting on which `readsSeveralFolders` depends, if any. */
  readonly severalOnlyWith: string | undefined
  /** Layers are deleted after unpacking. */
  readonly discardsLayers: boolean
  /** The snapshotter's name, if it mounts images without downloading their layers (SOCI, stargz, Nydus, OverlayBD). */
  readonly lazySnapshotter: string | undefined
  readonly snapshotter: string
  /** CRI pulls through the transfer service. */
  readonly usesTransferService: boolean
  /** The CRI plugin is disabled. */
  readonly disabled: boolean
}

/** Names of the CRI image plugin, oldest first. */
export const criPlugins = {
  /** In files of version 1, and without a version line. */
  short: 'cri',
  /** In files of version 2. */
  old: 'io.containerd.grpc.v1.cri',
  /** In files from version 3 on. */
  images: 'io.containerd.cri.v1.images',
} as const

/** Later files win key by key. */
function deepMerge(to: Table, from: Table): Table {
  const merged: Record<string, unknown> = { ...to }
  for (const [key, value] of Object.entries(from)) {
    const both = isObject(value) && isObject(merged[key])
    merged[key] = both ? deepMerge(table(merged[key]), value) : value
  }
  return merged
}

const versionOf = ({ content }: ConfigFile) => (typeof content.version === 'number' ? content.version : 0)

export const pick = (from: Table, keys: readonly string[]): Table =>
  Object.fromEntries(keys.filter((key) => from[key] !== undefined).map((key) => [key, from[key]]))

/** Keys that were in CRI's `containerd` table before 2.0. */
const movedKeys = ['snapshotter', 'disable_snapshot_annotations', 'discard_unpacked_layers']

/** Migrates the 1.x CRI section to the 2.x images plugin, as containerd does. */
function migrated(plugins: Table): Table {
  const old = table(plugins[criPlugins.old])
  const containerd = table(old.containerd)
  const taken = ['registry', 'max_concurrent_downloads', 'image_pull_with_sync_fs']
  const moved = containerd.runtimes === undefined ? {} : pick(containerd, movedKeys)
  const images = { ...table(plugins[criPlugins.images]), ...pick(old, taken), ...moved }
  return { ...plugins, [criPlugins.images]: images }
}

const withoutShortNames = (plugins: Table): Table =>
  Object.fromEntries(
    Object.entries(plugins).map(([name, value]) => [
      name === criPlugins.short ? criPlugins.old : name,
      value,
    ]),
  )

interface Merged {
  /** The image settings, with 2.x key names. */
  readonly images: Table
  readonly refusal: string | undefined
}

const namesOf = (value: unknown) =>
  Array.isArray(value) ? value.filter((name) => typeof name === 'string') : []

/** 1.x: a later file replaces a plugin's entire section, and the last `version` applies to all files. */
function mergeBySection(files: readonly ConfigFile[], minor: number): Merged {
  const version = files.map(versionOf).findLast((found) => found !== 0) ?? 1
  const plugins: Table = Object.assign({}, ...files.map(({ content }) => table(content.plugins)))
  const cri = table(plugins[version < 2 ? criPlugins.short : criPlugins.old])
  const images = { ...cri, ...pick(table(cri.containerd), movedKeys) }
  if (version > 2 && minor >= 7)
    return { images, refusal: `version ${version} is not supported (the maximum is 2)` }
  const off = files.flatMap(({ content }) => [
    ...namesOf(content.disabled_plugins),
    ...namesOf(content.required_plugins),
  ])
  const short = [...Object.keys(plugins), ...off].find((name) => name.split('.').length < 4)
  if (version < 2 || short === undefined) return { images, refusal: undefined }
  return { images, refusal: `the short plugin name "${short}" is not allowed in a version ${version} file` }
}

/** 2.0 to 2.2: sections are merged, then migrated if the last `version` is 2. */
function mergeThenMigrate(files: readonly ConfigFile[]): Merged {
  let plugins: Table = {}
  let version = 3
  for (const file of files) {
    const own = table(file.content.plugins)
    if (versionOf(file) >= 2) version = versionOf(file)
    plugins = deepMerge(plugins, versionOf(file) < 2 ? withoutShortNames(own) : own)
  }
  if (version === 2) plugins = migrated(plugins)
  const refusal = version > 3 ? `version ${version} is not supported (the maximum is 3)` : undefined
  return { images: table(plugins[criPlugins.images]), refusal }
}

/** 2.3 and later: each file is migrated separately. Only 2.3 rejects an import with a newer version. */
function migrateThenMerge(files: readonly ConfigFile[], rejectsNewerImport: boolean): Merged {
  let plugins: Table = {}
  for (const file of files) {
    const own = table(file.content.plugins)
    const named = versionOf(file) < 2 ? withoutShortNames(own) : own
    plugins = deepMerge(plugins, versionOf(file) < 4 ? migrated(named) : named)
  }
  const newest = Math.max(0, ...files.map(versionOf))
  const importProblem = rejectsNewerImport ? newerImport(files) : undefined
  const refusal = newest > 4 ? `version ${newest} is not supported (the maximum is 4)` : importProblem
  return { images: table(plugins[criPlugins.images]), refusal }
}

/** Describes an imported file whose version is higher than the first declared version. */
function newerImport(files: readonly ConfigFile[]): string | undefined {
  const first = files.find((file) => versionOf(file) !== 0)
  const newer = first && files.find((file) => versionOf(file) > versionOf(first))
  return (
    newer &&
    `${newer.path} has version ${versionOf(newer)}, but is imported by ${first.path}, which has version ${versionOf(first)}`
  )
}

const text = (value: unknown) => (typeof value === 'string' && value !== '' ? value : undefined)

/** The default `config_path` from containerd 2.2. */
const defaultFolders = '/etc/containerd/certs.d:/etc/docker/certs.d'

/**
 * From 2.1, CRI pulls through the transfer service unless an unsupported setting is present. Returns the first such
 * setting.
 */
function localPullSetting(images: Table): string | undefined {
  const registry = table(images.registry)
  const found = {
    'registry.mirrors': isFilled(registry.mirrors),
    'registry.configs': isFilled(registry.configs),
    'registry.auths': isFilled(registry.auths),
    use_local_image_pull: images.use_local_image_pull === true,
    disable_snapshot_annotations: images.disable_snapshot_annotations === false,
    image_pull_with_sync_fs: images.image_pull_with_sync_fs === true,
    max_concurrent_downloads: ![undefined, 3].includes(images.max_concurrent_downloads as number | undefined),
    discard_unpacked_layers: images.discard_unpacked_layers === true,
  }
  return Object.entries(found).find(([, isSet]) => isSet)?.[0]
}

const isFilled = (value: unknown) => Object.keys(table(value)).length > 0

/** The default names of lazy snapshotters. Renamed ones are detected as proxy plugins. */
const lazySnapshotters = /^(?:soci|stargz|nydus|overlaybd)/
/** A proxy plugin that does download all layers. */
const fullSnapshotter = 'fuse-overlayfs'

function lazySnapshotterOf(images: Table, files: readonly ConfigFile[]): string | undefined {
  const name = text(images.snapshotter) ?? ''
  const isProxy = files.some(({ content }) => table(content.proxy_plugins)[name] !== undefined)
  return lazySnapshotters.test(name) || (isProxy && name !== fullSnapshotter) ? name : undefined
}

/** @param files the main file, then its imports in containerd's order */
export function criSettings(files: readonly ConfigFile[], [major, minor]: ContainerdVersion): CriSettings {
  const merged =
    major < 2
      ? mergeBySection(files, minor)
      : major === 2 && minor < 3
        ? mergeThenMigrate(files)
        : migrateThenMerge(files, major === 2 && minor === 3)
  const { images, refusal } = merged
  const registry = table(images.registry)
  const configs = Object.entries(table(registry.configs))
  const off = files.flatMap(({ content }) => namesOf(content.disabled_plugins))
  const isSince = (sinceMinor: number) => major > 2 || (major === 2 && minor >= sinceMinor)
  const hasDefault = isSince(2) && !isFilled(registry.mirrors)
  const against = isSince(1) ? localPullSetting(images) : undefined
  return {
    refusal,
    isDefault: text(registry.config_path) === undefined,
    configPath: text(registry.config_path) ?? (hasDefault ? defaultFolders : undefined),
    mirrors: Object.keys(table(registry.mirrors)),
    tls:
      major < 2 ? configs.filter(([, config]) => table(config).tls !== undefined).map(([host]) => host) : [],
    readsSeveralFolders: !isSince(1) || against !== undefined,
    severalOnlyWith: against,
    discardsLayers: images.discard_unpacked_layers === true,
    lazySnapshotter: lazySnapshotterOf(images, files),
    snapshotter: text(images.snapshotter) ?? 'overlayfs',
    usesTransferService: isSince(1) && against === undefined,
    disabled: Object.values(criPlugins).some((name) => off.includes(name)),
  }
}
