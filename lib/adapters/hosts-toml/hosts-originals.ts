// Determines what each directory has without Starling, from its own origin and those of the directories that it depends on.

import { basename } from 'node:path'
import type { FolderOrigin, ReadFolder } from './folder-origin.ts'
import {
  byFolder,
  type FoundFolder,
  finalTarget,
  originalHosts,
  rebasePaths,
  targetsOf,
} from './hosts-lookup.ts'
import { readCertificates } from './hosts-read.ts'
import { beforeOf, inheritedText, recordOf } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'
import { standInTarget } from './link-paths.ts'
import { type MigratedFolder, migratedOrigin } from './migration.ts'

type State = FoundFolder & {
  /** The operator has changed the file since Starling generated it. */
  readonly isEdited?: boolean
}

/** Omits the stand-ins, whose changes count for the directories that they represent. */
export function withOriginals(read: readonly MigratedFolder[], isK3s: boolean): FoundFolder[] {
  const own = read.map((dir): State => {
    const { folder, hosts, files, problem, isClosed } = dir
    const liveLink = (dir.directoryLink ?? dir.hostsLink)?.text
    const backup = dir.backupLink === undefined ? dir.backup?.text : undefined
    return {
      folder,
      hosts,
      files,
      problem,
      isClosed,
      isK3s,
      liveLink,
      backup,
      ...factsOf(migratedOrigin(dir)),
    }
  })
  const states = withoutInherited(own, read)
  const regular = states.filter(({ folder }) => standInTarget(folder) === undefined)
  const current = regular.map((state) => withStandInChange(state, states, read))
  const withFiles = current.map((state) => withLinkedFile(state, current))
  return withFiles.map((state) => withLinkedDirectory(state, withFiles))
}

function factsOf(origin: FolderOrigin): Partial<State> {
  switch (origin.kind) {
    case 'linkedDirectory':
      return {
        original: origin.original,
        link: { ...origin.link, isDirectory: true },
        isReplaced: origin.hasStandIn,
      }
    case 'linkedFile':
      return { original: origin.original, link: { ...origin.link, isDirectory: false } }
    case 'untouched':
      return { original: origin.original, isEdited: true }
    case 'emptied':
      return { isCreated: true, isReplaced: true, isEdited: true }
    case 'edited':
      return { original: origin.original, isReplaced: true, isEdited: true }
    case 'overLink':
      return { original: origin.original, link: { ...origin.link, isDirectory: false }, isReplaced: true }
    case 'overFile':
      return { original: origin.original, isReplaced: true }
    case 'generated':
      return { isCreated: origin.isCreated, isReplaced: true }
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
    const isSame = original.text.slice(k3sHeader(original.text).length) === inheritedText(inherited)
    // `HOST:443` is another name of `HOST`, so the latest change to either wins.
    const isAlias = isHere && recorded === 'nothing' && folder === `${record.from}:443`
    const isOverruled = !isSame && isAlias && changedMs(record.from, read) > changedMs(folder, read)
    if (!isSame && !isOverruled)
      return source ? { ...state, derivation: { from: source.folder, derived: before } } : state
    const isCreated = isHere && before === 'nothing' && read[index]?.isBare
    return { ...state, original: undefined, isEdited: false, isCreated, isOverruled }
  })
}

/** When a directory's hosts.toml was last changed or deleted. A deleted directory has no time, and counts as the latest change. */
function changedMs(folder: string | undefined, read: readonly ReadFolder[]): number {
  const { hosts, changedMs = Number.POSITIVE_INFINITY } = read.find((one) => one.folder === folder) ?? {}
  return typeof hosts === 'object' ? hosts.changedMs : changedMs
}

/** Without Starling, a change through a linked directory changes its target. The latest change wins. */
function withStandInChange(state: State, all: readonly State[], read: readonly ReadFolder[]): State {
  if (state.hosts === 'unusable' || state.link?.isDirectory) return state
  const timeOf = ({ folder }: State) => changedMs(folder, read)
  const [latest] = all
    .filter(
      ({ folder, isEdited, hosts }) =>
        standInTarget(folder) === state.folder && isEdited && hosts !== 'unusable',
    )
    .sort((a, b) => timeOf(b) - timeOf(a))
  if (latest === undefined || timeOf(latest) < timeOf(state)) return state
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
  const hasBrokenLink = target?.link !== undefined && target.original === undefined
  if (target?.hosts === 'unusable' || hasBrokenLink) return { ...state, hosts: 'unusable' }
  return {
    ...state,
    hosts: state.hosts === 'unusable' && state.problem === undefined ? 'absent' : state.hosts,
    original: target?.original,
    files: target?.files,
    // Containerd treats a broken link like a missing directory.
    isCreated: target === undefined || target.isCreated,
  }
}

/** The stand-in that a directory's link currently leads to. */
export const standInOf = ({ link, liveLink = '', isReplaced }: FoundFolder) =>
  link?.isDirectory && isReplaced ? basename(liveLink) : undefined
