import { isShareable } from '../../base/core/cluster.ts'
import type { StarlingError } from '../../base/core/errors.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import type { RegistryHosts } from './host-entry.ts'
import {
  byFolder,
  type FoundFolder,
  finalTarget,
  type HostsText,
  hostOfFolder,
  isDirectory,
  type PreviousHosts,
  previousHosts,
  rebasePaths,
  targetsOf,
} from './hosts-lookup.ts'
import { standInOf } from './hosts-originals.ts'
import { tlsOf } from './hosts-pem.ts'
import { hostsContent, inheritedText, renderContent } from './hosts-toml.ts'
import { standInName } from './link-paths.ts'
import { entriesOf, namesItself, namesOwnFile, withoutMirror } from './operator-text.ts'
import { parseToml, type TomlTable } from './toml-overlay.ts'

interface Operation {
  readonly folder: string
  /** The directory as it was read. Undefined if it did not exist. */
  readonly state: FoundFolder | undefined
  /** The directory that gets the file of a linked directory. */
  readonly standIn: string | undefined
  /**
   * The file that comes first if the current one names TLS material that is about to disappear. It still contains that material, because
   * containerd reads it after the entry.
   */
  readonly interim: HostsText | undefined
  /** Directories whose operations must have succeeded, so that no link leads to another registry's file. */
  readonly after: readonly string[]
}

export type HostsOperation =
  | (Operation & { readonly type: 'write'; readonly file: HostsText })
  /** Restores the state without Starling. */
  | (Operation & { readonly type: 'remove'; readonly state: FoundFolder })

export interface RefusedFolder {
  readonly folder: string
  readonly reason: string
  readonly hint: string
}

export interface HostsPlan {
  readonly operations: readonly HostsOperation[]
  /** Directories that are already up to date. */
  readonly unchanged: readonly string[]
  /** Directories that need a change but cannot be changed safely. */
  readonly refused: readonly RefusedFolder[]
}

export interface HostsPlanOptions {
  /** Default: the configuration in `current`. */
  readonly previous?: (host: string) => PreviousHosts
  readonly mirrorUrl?: string | undefined
  /** The TLS material for the entries that name their own file. */
  readonly tls?: string | undefined
  /** Identifies the node in its files. */
  readonly node?: string | undefined
}

const secretMode = 0o600
const openMode = 0o644
/** Credentials can be in a header, and in the user info or the query of a URL. */
const mayHaveCredentials = /header|[@?]/

/** Plans the operations that make `certs.d` match `desired`. All other directories return to their state without Starling. */
export function planHosts(
  desired: readonly RegistryHosts[],
  current: readonly FoundFolder[],
  options: HostsPlanOptions = {},
): HostsPlan {
  const found = byFolder(current)
  const context = { previous: (host: string) => previousHosts(host, found), ...options, current }
  const operations: HostsOperation[] = []
  const unchanged: string[] = []
  const refused: RefusedFolder[] = []
  for (const entry of desired) {
    const state = found.get(entry.folder)
    const step = refusalOf(state, current, desired) ?? planWrite(entry, state, context)
    if (step === undefined) unchanged.push(entry.folder)
    else if ('type' in step) operations.push(step)
    else refused.push(step)
  }
  const kept = new Set([...unchanged, ...operations.map(({ folder }) => folder)])
  for (const state of current) {
    if (state.isReplaced && !kept.has(state.folder)) operations.push(planRemoval(state, context))
    else if (state.problem && desired.length === 0) refused.push(unreadable(state.folder, state.problem))
  }
  return { operations: inLinkOrder(operations, current), unchanged, refused }
}

const unreadable = (folder: string, { message, hint = '' }: StarlingError) => ({
  folder,
  reason: message,
  hint,
})

/** Why the directory cannot get a generated file. */
export function refusalOf(
  state: FoundFolder | undefined,
  found: readonly FoundFolder[],
  desired: readonly RegistryHosts[],
): RefusedFolder | undefined {
  if (state === undefined) return undefined
  const { folder, hosts, link, original, problem } = state
  if (problem !== undefined) return unreadable(folder, problem)
  const target = finalTarget(found, folder)
  const isBroken = state.isCreated && !desired.some((entry) => entry.folder === target)
  if (link?.isDirectory && (target === undefined || isBroken)) {
    const hint = 'to mirror the registry, replace the link with a directory containing the same files'
    return { folder, reason: 'the directory is a symbolic link that is broken or leads out of certs.d', hint }
  }
  if (hosts === 'unusable' || (link?.isDirectory === false && original === undefined)) {
    const reason = 'its hosts.toml is not a regular file of at most 1 MiB'
    return { folder, reason, hint: 'move it elsewhere and retry' }
  }
  if (entriesOf(parseToml(original?.text ?? '') ?? {}).some(namesItself)) {
    const reason = 'its hosts.toml contains TLS material of its own'
    return { folder, reason, hint: 'to mirror the registry, move that material to a separate file' }
  }
  return undefined
}

type Context = HostsPlanOptions &
  Required<Pick<HostsPlanOptions, 'previous'>> & { readonly current: readonly FoundFolder[] }

function planWrite(
  entry: RegistryHosts,
  state: FoundFolder | undefined,
  context: Context,
): HostsOperation | undefined {
  const { folder } = entry
  const content = hostsContent(entry)
  const tls = entriesOf(content).some(namesItself) ? context.tls : undefined
  const file = render(entry, content, tls, state, context)
  const target = state?.link?.isDirectory ? finalTarget(context.current, folder) : undefined
  const standIn = target && standInName(folder, target)
  const live = typeof state?.hosts === 'object' ? state.hosts : undefined
  const isCurrent =
    state?.isReplaced === true &&
    live?.text === file.text &&
    (file.mode === openMode || ((live.mode ?? secretMode) & 0o077) === 0) &&
    standInOf(state) === standIn &&
    !mustOpen(state) &&
    (state.link !== undefined || state.backup === state.original?.text)
  if (isCurrent) return undefined
  const oldTls = tls === undefined && names(state, namesItself) ? tlsOf(live?.text ?? '') : undefined
  const interim = oldTls === undefined ? undefined : render(entry, content, oldTls, state, context)
  return { type: 'write', folder, state, standIn, file, interim, after: [] }
}

/** Whether one of Starling's own directories is closed to other users. Docker's client then cannot look for certificates in it. */
export const mustOpen = (state: FoundFolder) =>
  state.isClosed === true &&
  state.isReplaced === true &&
  (state.isCreated || state.link?.isDirectory) === true

function planRemoval(state: FoundFolder, context: Context): HostsOperation {
  const { folder, hosts } = state
  const operation = { type: 'remove', folder, state, standIn: standInOf(state), after: [] } as const
  if (typeof hosts !== 'object' || !names(state, namesOwnFile)) return { ...operation, interim: undefined }
  const live = parseToml(hosts.text) ?? {}
  // A blocked registry has the mirror as `server`, and stays blocked.
  const content = { ...withoutMirror(live, namesOwnFile), server: live.server ?? '' }
  return {
    ...operation,
    interim: render({ folder, secret: true }, content, tlsOf(hosts.text), state, context),
  }
}

/** Whether the current file has such an entry. */
const names = (state: FoundFolder | undefined, isNamed: (entry: TomlTable) => boolean) =>
  typeof state?.hosts === 'object' && entriesOf(parseToml(state.hosts.text) ?? {}).some(isNamed)

function render(
  { folder, secret, header = '', copyOf }: Pick<RegistryHosts, 'folder' | 'secret' | 'header' | 'copyOf'>,
  content: TomlTable,
  tls: string | undefined,
  state: FoundFolder | undefined,
  { previous, mirrorUrl, node }: Context,
): HostsText {
  const { original, link, isCreated } = state ?? { isCreated: true }
  const source = previous(copyOf ?? hostOfFolder(folder))
  const inherited = copyOf === undefined ? source : rebasePaths(`../${copyOf}`, source)
  const record = original
    ? { mode: original.mode, isLink: link?.isDirectory === false || undefined, ...state?.derivation }
    : { from: source.from }
  const base = original?.text ?? header + inheritedText(inherited)
  const text = renderContent(content, original ? 'file' : isCreated ? 'nothing' : 'folder', {
    base,
    record: { directory: folder, node, ...record },
    mirrorUrl,
    tls,
  })
  // The operator's file may have credentials that only the mode of its directory hides. Every user can enter the directories that
  // Starling creates, so a file there that may have credentials needs a secret mode of its own.
  const isExposed = (isCreated || link?.isDirectory) && mayHaveCredentials.test(base)
  const isSecret = secret || tls !== undefined || isExposed || ((original?.mode ?? openMode) & 0o004) === 0
  return { text, mode: isSecret ? secretMode : openMode }
}

/**
 * Gives a link its own file before its target gets one, and restores it after its target. A stand-in is updated after its target too,
 * because it may hold the only copy of a change.
 */
function inLinkOrder(operations: readonly HostsOperation[], found: readonly FoundFolder[]): HostsOperation[] {
  const isEarly = ({ type, state }: HostsOperation) => type === 'write' && state?.isReplaced !== true
  const early = operations.filter(isEarly)
  const rankOf = (operation: HostsOperation) =>
    targetsOf(found, operation.folder).length * (isEarly(operation) ? -1 : 1)
  const afterOf = (operation: HostsOperation) => [
    ...early.flatMap(({ folder }) => (targetsOf(found, folder).includes(operation.folder) ? folder : [])),
    ...(isEarly(operation) ? [] : targetsOf(found, operation.folder)),
  ]
  return operations
    .map((operation) => ({ ...operation, after: afterOf(operation) }))
    .sort((a, b) => rankOf(a) - rankOf(b))
}

/** Unmanaged registry directories, which override `_default` and so bypass the `"*"` mirror. */
export function passedBy(desired: readonly RegistryHosts[], current: readonly FoundFolder[]): string[] {
  if (!desired.some(({ registry }) => registry === '*')) return []
  const wanted = new Set(desired.map(({ folder }) => folder))
  return current.filter(isDirectory).flatMap(({ folder, isCreated }) => {
    const host = hostOfFolder(folder)
    const isCovered = [folder, ...targetsOf(current, folder)].some((name) => wanted.has(name))
    return !isCovered && !isCreated && isRegistryHost(host) && isShareable(host) ? [folder] : []
  })
}
