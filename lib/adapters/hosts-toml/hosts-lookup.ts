import { isAbsolute, join } from 'node:path'
import type { StarlingError } from '../../base/core/errors.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { type HostEntry, mapPaths } from './host-entry.ts'
import {
  type ConfiguredHosts,
  type InvalidHosts,
  readCertificates,
  readHostsToml,
  registryOnly,
} from './hosts-read.ts'
import { type HostsRecord, ownerOf } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'

export interface HostsText {
  readonly text: string
  /** Permission bits. */
  readonly mode?: number | undefined
}

/** A symbolic link. */
export interface HostsLink {
  readonly text: string
  /** The first subdirectory of `certs.d` that it leads to, if any. */
  readonly target: string | undefined
}

/** One subdirectory of `certs.d`: its current state, and what it has without Starling. */
export interface FoundFolder {
  readonly folder: string
  /** The file that containerd reads. `unusable` means that it is not a regular file or is too large, or that its parent is not a directory. */
  readonly hosts: HostsText | 'absent' | 'unusable'
  /** Why the directory cannot be read. */
  readonly problem?: StarlingError | undefined
  /** The operator's file, which `cleanup` restores. */
  readonly original?: HostsText | undefined
  /** Names of the other files. */
  readonly files?: readonly string[] | undefined
  /** Without Starling, the directory does not exist. */
  readonly isCreated?: boolean | undefined
  /** `hosts` is not the operator's file, so `cleanup` must change it. */
  readonly isReplaced?: boolean | undefined
  /** `original` comes from a change in a stand-in, which this directory does not have yet. */
  readonly isBehind?: boolean | undefined
  /** The operator's directory or hosts.toml is a symbolic link, with this text. */
  readonly link?: (HostsLink & { readonly isDirectory: boolean }) | undefined
  /** The current text of the directory's link, or of a hosts.toml that is still a link. */
  readonly liveLink?: string | undefined
  /** The text of the backup, unless it is a link. */
  readonly backup?: string | undefined
  /** `original` is an edit of another directory's settings, and follows that directory again once both are equal. */
  readonly derivation?: Pick<HostsRecord, 'from' | 'derived'> | undefined
  /**
   * Starling generated this file for `HOST:443` from that of `HOST`, and the operator has edited it. The file of `HOST` has changed
   * since then, so the next update discards the edit.
   */
  readonly isOverruled?: boolean | undefined
  /** The directory has the mode 0700. */
  readonly isClosed?: boolean | undefined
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

export const byFolder = (found: readonly FoundFolder[]): FoundFolders =>
  new Map(found.map((state) => [state.folder, state]))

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

/** False for a plain file in `certs.d`, such as a README or an archive. */
export const isDirectory = ({ files, link, problem }: FoundFolder) => (files ?? link ?? problem) !== undefined

/** Whether Starling wrote the file, even if someone has edited it since. */
export const isGenerated = (file: FoundFolder['hosts'] | undefined) =>
  typeof file === 'object' && ownerOf(file.text) !== 'foreign'

/** The directories that a directory's links lead through, in order. A loop ends the list. */
export function targetsOf(found: readonly FoundFolder[], folder: string): string[] {
  const path = new Set([folder])
  for (const name of path) path.add(found.find((state) => state.folder === name)?.link?.target ?? name)
  return [...path].slice(1)
}

/** The regular subdirectory that a linked directory leads to, which need not exist. Undefined if it leads elsewhere or in a loop. */
export function finalTarget(found: readonly FoundFolder[], folder: string): string | undefined {
  return targetsOf(found, folder).find(
    (name) => found.find((state) => state.folder === name)?.link?.isDirectory !== true,
  )
}

function firstFolder(host: string, found: FoundFolders): FoundFolder | undefined {
  return foldersOf(host)
    .map((folder) => found.get(folder))
    .find((state) => state !== undefined && !state.isCreated)
}

/** The hosts that containerd currently tries according to this directory. */
export function effectiveHosts({ hosts, files = [], isK3s }: FoundFolder): ConfiguredHosts {
  const read = typeof hosts === 'object' && hosts.text !== '' ? readHostsToml(hosts.text, isK3s) : undefined
  return read === undefined || 'problem' in read ? readCertificates(files) : read
}

/** The directory's configuration without Starling. */
export function originalHosts(state: FoundFolder): Omit<PreviousHosts, 'folder' | 'from'> {
  const { original: userFile, files = [] } = state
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
