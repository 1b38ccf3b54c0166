import { advice } from '../../base/core/advice.ts'
import { isShareable } from '../../base/core/cluster.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import type { RegistryHosts } from './host-entry.ts'
import { type FoundFolder, hostOfFolder, targetsOf } from './hosts-lookup.ts'
import { beforeOf, type HostsBefore, ownerOf, renderHostsToml } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'

export type HostsOperation =
  | {
      readonly type: 'write'
      readonly folder: string
      readonly text: string
      /** Permission bits. */
      readonly mode: number
      readonly createFolder: boolean
      /** Back up the existing file first, because Starling did not generate it. */
      readonly keep: boolean
    }
  | {
      readonly type: 'remove'
      readonly folder: string
      /** The state to restore. */
      readonly leave: HostsBefore
      /** Back up the generated file first, because it was edited. */
      readonly keep: boolean
    }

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

const secretMode = 0o600
const openMode = 0o644

/**
 * Plans the operations that make `certs.d` match `desired`. Foreign files are backed up before they are replaced.
 * Obsolete generated files are removed, and edited ones are never touched.
 */
export function planHosts(desired: readonly RegistryHosts[], current: readonly FoundFolder[]): HostsPlan {
  const found = new Map(current.map((entry) => [entry.folder, entry]))
  const operations: HostsOperation[] = []
  const unchanged: string[] = []
  const refused: RefusedFolder[] = []
  const wanted = new Set<string>()
  for (const entry of desired) {
    const { folder } = entry
    wanted.add(folder)
    const step = planWrite(entry, found.get(folder))
    if (step === undefined) unchanged.push(folder)
    else if ('type' in step) operations.push(step)
    else refused.push(step)
  }
  for (const { folder, hosts, isLink } of current) {
    if (wanted.has(folder) || typeof hosts !== 'object' || isLink === true) continue
    const owner = ownerOf(hosts.text)
    if (owner === 'ours')
      operations.push({ type: 'remove', folder, leave: beforeOf(hosts.text), keep: false })
    else if (owner === 'modified') {
      refused.push({
        folder,
        reason: 'its hosts.toml is no longer needed, but was edited manually',
        hint: `move the file elsewhere`,
      })
    }
  }
  return { operations: inLinkOrder(operations, current), unchanged, refused }
}

/** Replaces links before their targets and restores them afterwards, so that no link leads to a file that was not made for it. */
function inLinkOrder(operations: readonly HostsOperation[], found: readonly FoundFolder[]): HostsOperation[] {
  const rank = ({ type, folder }: HostsOperation) =>
    targetsOf(found, folder).length * (type === 'write' ? -1 : 1)
  return operations.toSorted((a, b) => rank(a) - rank(b))
}

function planWrite(
  entry: RegistryHosts,
  state: FoundFolder | undefined,
): HostsOperation | RefusedFolder | undefined {
  const { folder } = entry
  const { hosts = 'absent', kept, isLink = false } = state ?? {}
  if (isLink) {
    const hint = 'to mirror the registry, replace the link with a directory containing the same files'
    return { folder, reason: 'the directory is a symbolic link', hint }
  }
  if (hosts === 'unusable') {
    return {
      folder,
      reason: 'its hosts.toml is not a regular file of at most 1 MiB',
      hint: 'move it elsewhere and retry',
    }
  }
  const mode = entry.secret ? secretMode : openMode
  const base = { type: 'write', folder, mode, createFolder: state === undefined } as const
  const original = hosts !== 'absent' && ownerOf(hosts.text) === 'foreign' ? hosts : kept
  // K3s recognizes its directories by this line. Without it, a mirror removed from its registries.yaml would stay in use.
  const header = entry.header ?? k3sHeader(original?.text ?? '')
  const write = (before: HostsBefore, keep: boolean) => ({
    ...base,
    text: `${header}${renderHostsToml(entry, before)}`,
    keep,
  })
  if (hosts === 'absent') {
    // The backup is still the original, even though the generated file has been deleted.
    if (kept !== undefined) return write('file', false)
    return write(state === undefined ? 'nothing' : 'folder', false)
  }
  const owner = ownerOf(hosts.text)
  if (owner === 'foreign') return write('file', true)
  if (owner === 'modified') {
    return {
      folder,
      reason: 'its hosts.toml was edited manually',
      hint: `move the file elsewhere and ${advice.configure()}, or keep maintaining it manually`,
    }
  }
  const next = write(kept === undefined ? beforeOf(hosts.text) : 'file', false)
  const isOpen = entry.secret && ((hosts.mode ?? secretMode) & 0o077) !== 0
  return next.text === hosts.text && !isOpen ? undefined : next
}

/** Plans the removal of generated files and the restoration of the originals. Edited files are backed up. */
export function planCleanup(current: readonly FoundFolder[]): HostsPlan {
  const operations = current.flatMap(({ folder, hosts, kept, isLink }): HostsOperation[] => {
    if (hosts === 'unusable' || isLink === true) return []
    const owner = hosts === 'absent' ? 'foreign' : ownerOf(hosts.text)
    // Another tool deleted the generated file, or wrote the original again.
    const isRestorable = kept !== undefined && (hosts === 'absent' || kept.text === hosts.text)
    if (owner === 'foreign')
      return isRestorable ? [{ type: 'remove', folder, leave: 'file', keep: false }] : []
    const leave = kept !== undefined || hosts === 'absent' ? 'file' : beforeOf(hosts.text)
    return [{ type: 'remove', folder, leave, keep: owner === 'modified' }]
  })
  return { operations: inLinkOrder(operations, current), unchanged: [], refused: [] }
}

/** Unmanaged registry directories, which override `_default` and so bypass the `"*"` mirror. */
export function passedBy(desired: readonly RegistryHosts[], current: readonly FoundFolder[]): string[] {
  if (!desired.some(({ registry }) => registry === '*')) return []
  const wanted = new Set(desired.map(({ folder }) => folder))
  return current.flatMap(({ folder, hosts }) => {
    const host = hostOfFolder(folder)
    const isOwn = !wanted.has(folder) && isRegistryHost(host) && isShareable(host)
    return isOwn && !(typeof hosts === 'object' && ownerOf(hosts.text) === 'ours') ? [folder] : []
  })
}
