// The names of Starling's own entries in `certs.d`.

import { isProbeName } from '../../base/core/probe-name.ts'

/** No registry host starts with a dot, so containerd ignores these temporary names. */
export const scratchPrefix = '.starling-'
/** The backup of the operator's file, which a generated one has replaced. It preserves the inode or the link. */
export const keptName = 'hosts.toml.kept-by-starling'
/** Marks a `certs.d` that Starling created. */
export const createdMarkerName = '.made-by-starling'
/** Marks a subdirectory that Starling created, in case its hosts.toml is deleted. */
export const folderMarkerName = `${scratchPrefix}made`
/** Begins the name of a directory that was set aside. See ignored-files.ts. */
export const asidePrefix = '_starling-kept.'

/** The directory from which a set-aside one comes. Undefined for any other name. */
export const asideOwner = (name: string) =>
  name.startsWith(asidePrefix) ? /^(.+)@[0-9a-f]{6}$/.exec(name.slice(asidePrefix.length))?.[1] : undefined

export const isBackupName = (name: string) => name.replace(/\.\d+$/, '') === keptName

/** Whether a name in `certs.d` or a subdirectory is Starling's. */
export const isOwnName = (name: string) =>
  ['.starling', createdMarkerName, asidePrefix].some((start) => name.startsWith(start)) ||
  isBackupName(name) ||
  isProbeName(name)
