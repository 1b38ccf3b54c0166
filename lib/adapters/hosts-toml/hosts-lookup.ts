import { isAbsolute, join } from 'node:path'
import { isRegistryHost } from '../../base/core/reference.ts'
import { type HostEntry, mapPaths } from './host-entry.ts'
import {
  type ConfiguredHosts,
  type InvalidHosts,
  readCertificates,
  readHostsToml,
  registryOnly,
} from './hosts-read.ts'
import { beforeOf, ownerOf } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'

export interface HostsText {
  readonly text: string
  /** Permission bits. */
  readonly mode?: number
}

/** The current state of one subdirectory of `certs.d`. */
export interface FoundFolder {
  readonly folder: string
  /** `unusable` means that hosts.toml is not a regular file or is too large, or that its parent is not a directory. */
  readonly hosts: HostsText | 'absent' | 'unusable'
  /** The backup of the original file, which `cleanup` restores. */
  readonly kept?: HostsText | undefined
  /** Names of the other files. */
  readonly files?: readonly string[]
  /** The directory is a symbolic link. Starling never writes through one. */
  readonly isLink?: boolean
  /** The directory, its hosts.toml or the backup of that file is a symbolic link into this other subdirectory. */
  readonly link?: { readonly target: string; readonly isBackup?: boolean }
  /** The containerd fork of K3s and RKE2 reads this directory. */
  readonly isK3s?: boolean
}

/** The configuration that containerd would use for a registry without Starling. */
export interface PreviousHosts extends ConfiguredHosts {
  /** The directory in which to write the registry's hosts.toml. */
  readonly folder: string
  /** The directory that this configuration came from, absolute or relative to `certs.d`. */
  readonly from: string | undefined
  /** The source file is not world-readable. */
  readonly secret: boolean
  /** K3s or RKE2 generated the source file. */
  readonly isFromK3s?: boolean
  /** Why containerd ignores the existing hosts.toml. */
  readonly unread?: InvalidHosts
}

const defaultFolder = '_default'

/**
 * The directories that containerd searches for a host: `host_port_`, `host:port`, `_default` (containerd,
 * docs/hosts.md). The first that exists wins, even if it is empty.
 */
export function foldersOf(host: string): readonly string[] {
  if (host === '*') return [defaultFolder]
  const match = /^(.+):(\d+)$/.exec(host)
  return match === null ? [host, defaultFolder] : [`${match[1]}_${match[2]}_`, host, defaultFolder]
}

/** The registry host of a directory, or `*` for `_default`. */
export function hostOfFolder(folder: string): string {
  return folder === defaultFolder ? '*' : folder.replace(/^(.+)_(\d+)_$/, '$1:$2')
}

/** The name for a new directory, in the conventional `host:port` form. */
export function hostsFolder(host: string): string {
  return host === '*' ? defaultFolder : host
}

/** Keyed by directory name. */
export type FoundFolders = ReadonlyMap<string, FoundFolder>

/** A read-only second directory that containerd searches if `certs.d` has no match. */
export interface FallbackFolders {
  readonly dir: string
  readonly found: FoundFolders
}

/** Finds out what containerd would do for a host if Starling had written nothing. */
export function previousHosts(host: string, found: FoundFolders, further?: FallbackFolders): PreviousHosts {
  const folder = hostsFolder(host)
  const own = firstFolder(host, found)
  if (own !== undefined) {
    const previous = { ...originalHosts(own), from: own.folder }
    return own.folder !== defaultFolder || host === '*'
      ? { ...previous, folder: own.folder }
      : { ...rebasePaths(`../${defaultFolder}`, previous), folder }
  }
  const other = further === undefined ? undefined : firstFolder(host, further.found)
  if (other === undefined || further === undefined) {
    return { ...registryOnly, folder, from: undefined, secret: false }
  }
  const from = join(further.dir, other.folder)
  return { ...rebasePaths(from, { ...originalHosts(other), from }), folder }
}

/** Registries configured only in the second directory. A new `_default` would hide them. */
export function hostsInDockerDir(found: FoundFolders, further: FallbackFolders): string[] {
  return [...further.found.keys()]
    .map(hostOfFolder)
    .filter((host) => isRegistryHost(host) && firstFolder(host, found) === undefined)
}

/** Registries that have their own pre-existing directory, which Starling can update. */
export function hostsWithOwnDir(found: readonly FoundFolder[]): string[] {
  return found
    .filter((state) => state.isLink !== true && state.hosts !== 'unusable' && !isCreatedByStarling(state))
    .map(({ folder }) => hostOfFolder(folder))
    .filter((host) => isRegistryHost(host))
}

/** Whether Starling wrote the file, even if someone has edited it since. */
export const isGenerated = (file: FoundFolder['hosts'] | undefined) =>
  typeof file === 'object' && ownerOf(file.text) !== 'foreign'

export const isForeign = (file: FoundFolder['hosts']) => typeof file === 'object' && !isGenerated(file)

/** The directories that a directory's links lead through, in order. A loop ends the list. */
export function targetsOf(found: readonly FoundFolder[], folder: string): string[] {
  const path = new Set([folder])
  for (const name of path) path.add(found.find((state) => state.folder === name)?.link?.target ?? name)
  return [...path].slice(1)
}

function firstFolder(host: string, found: FoundFolders): FoundFolder | undefined {
  return foldersOf(host)
    .map((folder) => found.get(folder))
    .find((state) => state !== undefined && !isCreatedByStarling(state))
}

/** The hosts that containerd currently tries according to this directory. */
export function effectiveHosts({ hosts, files = [], isK3s }: FoundFolder): ConfiguredHosts {
  const read = typeof hosts === 'object' && hosts.text !== '' ? readHostsToml(hosts.text, isK3s) : undefined
  return read === undefined || 'problem' in read ? readCertificates(files) : read
}

export function isCreatedByStarling({ hosts, files = [] }: FoundFolder): boolean {
  return (
    typeof hosts === 'object' &&
    ownerOf(hosts.text) === 'ours' &&
    beforeOf(hosts.text) === 'nothing' &&
    readCertificates(files) === registryOnly
  )
}

/** The directory's configuration without Starling. */
export function originalHosts(state: FoundFolder): Omit<PreviousHosts, 'folder' | 'from'> {
  const { hosts, kept, files = [] } = state
  const userFile = typeof hosts === 'object' && ownerOf(hosts.text) !== 'ours' ? hosts : kept
  if (userFile === undefined || userFile.text === '') return { ...readCertificates(files), secret: false }
  const read = readHostsToml(userFile.text, state.isK3s)
  const certificates = readCertificates(files)
  if ('problem' in read) return { ...certificates, secret: false, unread: read }
  return {
    ...read,
    isFromK3s: k3sHeader(userFile.text) !== '',
    olderServer: read.olderServer === undefined ? undefined : certificates.server,
    secret: ((userFile.mode ?? 0o644) & 0o004) === 0,
  }
}

/** Prefixes relative TLS paths with `folder`, so that they stay valid in another directory. */
export function rebasePaths<T extends ConfiguredHosts>(folder: string, asked: T): T {
  const entry = (host: HostEntry) => mapPaths(host, (path) => (isAbsolute(path) ? path : `${folder}/${path}`))
  return {
    ...asked,
    hosts: asked.hosts.map(entry),
    server: entry(asked.server),
    olderServer: asked.olderServer === undefined ? undefined : entry(asked.olderServer),
  }
}
