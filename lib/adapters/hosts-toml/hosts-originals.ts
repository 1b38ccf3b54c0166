// Determines what each directory has without Starling. The operator's last change wins, so the current hosts.toml is the source, and a
// backup only confirms it.

import { basename } from 'node:path'
import {
  byFolder,
  type FoundFolder,
  finalTarget,
  type HostsLink,
  type HostsText,
  hostOfFolder,
  originalHosts,
  rebasePaths,
  targetsOf,
} from './hosts-lookup.ts'
import { readCertificates } from './hosts-read.ts'
import { beforeOf, inheritedText, linesOf, markPattern, ownerOf, recordOf, textHash } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'
import { operatorLink, standInTarget } from './link-paths.ts'
import { operatorText, unmarkedText } from './operator-text.ts'
import { defaultUrlOf } from './registry-hosts.ts'

export interface ReadFile extends HostsText {
  /** Unix times of the last write, and of the last change to the inode. */
  readonly modifiedMs: number
  readonly changedMs: number
}

/** One entry of `certs.d` as it is on the disk. All files are read through their links. */
export interface ReadFolder extends Pick<FoundFolder, 'folder' | 'files' | 'problem'> {
  readonly hosts: ReadFile | 'absent' | 'unusable'
  readonly directoryLink?: HostsLink | undefined
  readonly hostsLink?: HostsLink | undefined
  readonly backup?: ReadFile | undefined
  readonly backupLink?: HostsLink | undefined
  /** The directory has no entry of the operator's, apart from hosts.toml. */
  readonly isBare?: boolean
  readonly hasMarker?: boolean
  /** The directory's own change time. */
  readonly changedMs?: number
}

type FolderOrigin = Pick<FoundFolder, 'original' | 'isCreated' | 'isReplaced' | 'link' | 'hasLostEdit'> & {
  /** The operator has changed the file since Starling generated it. */
  readonly isEdited?: boolean
}
type State = FoundFolder & FolderOrigin

/** Omits the stand-ins, whose changes count for the directories that they represent. */
export function withOriginals(read: readonly ReadFolder[], isK3s: boolean): FoundFolder[] {
  const own = read.map((dir): State => {
    const { folder, hosts, files, problem } = dir
    const liveLink = (dir.directoryLink ?? dir.hostsLink)?.text
    const backup = dir.backupLink === undefined ? dir.backup?.text : undefined
    return { folder, hosts, files, problem, isK3s, liveLink, backup, ...originOf(dir) }
  })
  const states = withoutInherited(own, read)
  const regular = states.filter(({ folder }) => standInTarget(folder) === undefined)
  const current = regular.map((state) => withStandInChange(state, states, read))
  const withFiles = current.map((state) => withLinkedFile(state, current))
  return withFiles.map((state) => withLinkedDirectory(state, withFiles))
}

function originOf(dir: ReadFolder): FolderOrigin {
  const { folder, hosts, directoryLink, hostsLink, backup, backupLink, isBare } = dir
  const plain = typeof hosts === 'object' ? hosts : undefined
  if (directoryLink !== undefined) {
    const text = operatorLink(directoryLink.text)
    const link = { text, target: directoryLink.target, isDirectory: true }
    return { link, isReplaced: text !== directoryLink.text, original: plain && withoutOverlay(plain, folder) }
  }
  if (hostsLink !== undefined)
    return { link: { ...hostsLink, isDirectory: false }, original: plain && withoutOverlay(plain, folder) }
  if (plain === undefined) {
    const isCreated = hosts === 'absent' && dir.hasMarker === true && isBare
    return { isCreated, isReplaced: isCreated, isEdited: true }
  }
  const owner = ownerOf(plain.text)
  if (owner === 'foreign') return { original: plain, isEdited: true }

  const record = recordOf(plain.text)
  const before = beforeOf(plain.text)
  const { hasLostEdit, ...file } = withoutOverlay(plain, folder, backup)
  const isEdited = record === undefined ? owner !== 'ours' : textHash(file.text) !== record.hash
  const common = { isReplaced: true, isEdited, hasLostEdit }
  if (isEdited) return { ...common, original: file }
  const hasFile = before === 'file' || record === undefined
  if (backupLink !== undefined && hasFile && (record?.isLink ?? true))
    return { ...common, link: { ...backupLink, isDirectory: false }, original: backup }
  if (record === undefined)
    return { ...common, original: backup, isCreated: !backup && before === 'nothing' && isBare }
  // A program that had opened the operator's file before Starling replaced it writes to the backup.
  const isBackupNewer =
    backup !== undefined && backupLink === undefined && backup.modifiedMs > plain.changedMs
  if (hasFile) return { ...common, original: isBackupNewer ? backup : file }
  const isCopy = record.directory !== folder && standInTarget(folder) === undefined
  return isCopy
    ? { ...common, isEdited: true, original: file }
    : { ...common, isCreated: before === 'nothing' && isBare }
}

function withoutOverlay(
  file: HostsText,
  folder: string,
  backup?: HostsText,
): HostsText & { readonly hasLostEdit?: boolean } {
  if (ownerOf(file.text) === 'foreign') return file
  const record = recordOf(file.text)
  if (record === undefined && !linesOf(file.text).some((line) => markPattern.test(line)))
    return { text: unmarkedText(file.text, backup?.text), mode: file.mode }
  const host = hostOfFolder(record?.directory ?? folder)
  return {
    ...operatorText(file.text, host === '*' ? '' : defaultUrlOf(host)),
    mode: record?.mode ?? file.mode,
  }
}

/** An edit creates no file of the operator's if it only repeats a change to the source, as `sed` on all files does in any order. */
function withoutInherited(states: readonly State[], read: readonly ReadFolder[]): State[] {
  const found = byFolder(states)
  return states.map((state, index) => {
    const { folder, hosts, original, files = [] } = state
    if (typeof hosts !== 'object' || !state.isReplaced || original === undefined) return state
    const [record, recorded] = [recordOf(hosts.text), beforeOf(hosts.text)]
    if (record === undefined) return state
    const isHere = record.directory === folder
    const before = recorded !== 'file' ? recorded : isHere ? record.derived : undefined
    if (before === undefined) return state
    const source = isHere && record.from !== folder ? found.get(record.from ?? '') : undefined
    const inherited = source
      ? rebasePaths(`../${source.folder}`, originalHosts(source))
      : readCertificates(files)
    if (original.text.slice(k3sHeader(original.text).length) !== inheritedText(inherited))
      return source ? { ...state, derivation: { from: source.folder, derived: before } } : state
    const isCreated = isHere && before === 'nothing' && read[index]?.isBare
    return { ...state, original: undefined, isEdited: false, isCreated }
  })
}

/** Without Starling, a change through a linked directory changes its target. The latest change wins. */
function withStandInChange(state: State, all: readonly State[], read: readonly ReadFolder[]): State {
  if (state.hosts === 'unusable' || state.link?.isDirectory) return state
  const changedMs = (one: State) => {
    const { hosts, changedMs = 0 } = read.find(({ folder }) => folder === one.folder) ?? {}
    return typeof hosts === 'object' ? hosts.changedMs : changedMs
  }
  const [latest] = all
    .filter(
      ({ folder, isEdited, hosts }) =>
        standInTarget(folder) === state.folder && isEdited && hosts !== 'unusable',
    )
    .sort((a, b) => changedMs(b) - changedMs(a))
  if (latest === undefined || changedMs(latest) < changedMs(state)) return state
  if (latest.original?.text === state.original?.text) return state
  return {
    ...state,
    original: latest.original,
    link: undefined,
    derivation: undefined,
    isCreated: false,
    isReplaced: true,
    isBehind: true,
  }
}

/** A link to another directory's hosts.toml has that directory's original. A missing one is the same as an empty one. */
function withLinkedFile(state: State, all: readonly State[]): State {
  const { link, hosts, isReplaced } = state
  if (link === undefined || link.isDirectory) return state
  // Only containerd can tell whether a link that this process cannot follow is broken.
  if (link.target === undefined)
    return state.original ? state : { ...state, hosts: isReplaced ? hosts : 'unusable' }
  const last = byFolder(all).get(targetsOf(all, state.folder).at(-1) ?? state.folder)
  if (last?.link?.target !== undefined || last?.hosts === 'unusable')
    return { ...state, original: undefined, hosts: isReplaced ? hosts : 'unusable' }
  return {
    ...state,
    original: last?.original ?? { text: '' },
    hosts: hosts === 'unusable' ? 'absent' : hosts,
  }
}

function withLinkedDirectory(state: State, all: readonly State[]): State {
  const name = state.link?.isDirectory ? finalTarget(all, state.folder) : undefined
  if (name === undefined) return state
  const target = byFolder(all).get(name)
  if (target?.hosts === 'unusable') return { ...state, hosts: 'unusable' }
  return {
    ...state,
    hosts: state.hosts === 'unusable' && state.problem === undefined ? 'absent' : state.hosts,
    original: target?.original,
    files: target?.files,
    // Containerd treats a broken link like a missing directory.
    isCreated: target === undefined || target.isCreated,
    hasLostEdit: false,
  }
}

/** The stand-in that a directory's link currently leads to. */
export const standInOf = ({ link, liveLink = '', isReplaced }: FoundFolder) =>
  link?.isDirectory && isReplaced ? basename(liveLink) : undefined
