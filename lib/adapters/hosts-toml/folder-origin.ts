// Classifies one entry of `certs.d`. The operator's last change wins, so the current hosts.toml is the source, and a backup only
// confirms it.
//
// | Kind            | On the disk                                          | Without Starling                  |
// |-----------------|------------------------------------------------------|-----------------------------------|
// | linkedDirectory | A link, which may lead to a stand-in                 | The operator's link               |
// | linkedFile      | hosts.toml is a link                                 | The same                          |
// | untouched       | The operator's file, or no usable file               | The same                          |
// | emptied         | No file, in a directory that Starling created        | No directory                      |
// | edited          | A generated file with other lines of the operator's, | A file with those lines           |
// |                 | or one that was copied from another directory        |                                   |
// | overLink        | A generated file, whose backup is a link             | That link                         |
// | overFile        | A generated file with the operator's lines           | A file with those lines           |
// | generated       | A generated file without lines of the operator's     | No file, and perhaps no directory |

import { type FoundFolder, type HostsLink, type HostsText, hostOfFolder } from './hosts-lookup.ts'
import { beforeOf, hasChecksum, isUnmarked, ownerOf, recordOf, textHash } from './hosts-toml.ts'
import { operatorLink, standInName, standInTarget } from './link-paths.ts'
import { operatorText, unmarkedText } from './operator-text.ts'
import { defaultUrlOf } from './registry-hosts.ts'

export interface ReadFile extends HostsText {
  /** Unix times of the last write, and of the last change to the inode. */
  readonly modifiedMs: number
  readonly changedMs: number
}

/** One entry of `certs.d` as it is on the disk. All files are read through their links. */
export interface ReadFolder extends Pick<FoundFolder, 'folder' | 'files' | 'problem' | 'isClosed'> {
  readonly hosts: ReadFile | 'absent' | 'unusable'
  readonly directoryLink?: HostsLink | undefined
  readonly hostsLink?: HostsLink | undefined
  readonly backup?: ReadFile | undefined
  readonly backupLink?: HostsLink | undefined
  /** Containerd reads nothing in the directory apart from hosts.toml. See ignored-files.ts. */
  readonly isBare?: boolean
  readonly hasMarker?: boolean
  /** The directory's own change time. */
  readonly changedMs?: number
}

export type FolderOrigin =
  | {
      readonly kind: 'linkedDirectory'
      readonly link: HostsLink
      readonly hasStandIn: boolean
      readonly original: HostsText | undefined
    }
  | {
      readonly kind: 'linkedFile' | 'overLink'
      readonly link: HostsLink
      readonly original: HostsText | undefined
    }
  | { readonly kind: 'untouched'; readonly original: HostsText | undefined }
  | { readonly kind: 'emptied' }
  | { readonly kind: 'edited' | 'overFile'; readonly original: HostsText }
  | { readonly kind: 'generated'; readonly isCreated: boolean }

export function originOf(dir: ReadFolder): FolderOrigin {
  const { folder, hosts, directoryLink, hostsLink } = dir
  const file = typeof hosts === 'object' ? hosts : undefined
  if (file !== undefined && (directoryLink ?? hostsLink) === undefined && ownerOf(file.text) !== 'foreign')
    return originOfGenerated(dir, file)
  const original = file && withoutOverlay(file, folder)
  if (directoryLink !== undefined) {
    const link = { ...directoryLink, text: operatorLink(directoryLink.text) }
    return { kind: 'linkedDirectory', link, hasStandIn: link.text !== directoryLink.text, original }
  }
  if (hostsLink !== undefined) return { kind: 'linkedFile', link: hostsLink, original }
  const isEmptied = hosts === 'absent' && dir.isBare && dir.hasMarker
  return isEmptied ? { kind: 'emptied' } : { kind: 'untouched', original }
}

function originOfGenerated(dir: ReadFolder, file: ReadFile): FolderOrigin {
  const { folder, backup, backupLink, isBare = false } = dir
  const [record, before] = [recordOf(file.text), beforeOf(file.text)]
  const original = withoutOverlay(file, folder, backup)
  if (record === undefined) return { kind: 'edited', original }
  const target = standInTarget(folder)
  const isCopy = folder !== (target === undefined ? record.directory : standInName(record.directory, target))
  const isLink = before === 'file' && backupLink !== undefined && record.isLink
  // If the operator has copied a generated file from another directory, it counts as an edit. The exception is a file that replaced a
  // link, because the copy of the directory also contains the backup of that link.
  if (textHash(original.text) !== record.hash || (isCopy && !isLink)) return { kind: 'edited', original }
  if (before !== 'file') return { kind: 'generated', isCreated: isBare && before === 'nothing' }
  if (isLink) return { kind: 'overLink', link: backupLink, original: backup }
  // Another program may have opened the operator's file before Starling replaced it. The backup is a hard link to that file, so that
  // program's write changes the backup. A backup that is newer than the generated file therefore has the operator's latest text.
  const isBackupNewer = backup !== undefined && backupLink === undefined && backup.modifiedMs > file.changedMs
  return { kind: 'overFile', original: isBackupNewer ? backup : original }
}

/** The operator's lines of a file. */
function withoutOverlay(file: HostsText, folder: string, backup?: HostsText): HostsText {
  if (ownerOf(file.text) === 'foreign') return file
  if (isUnmarked(file.text)) return { text: unmarkedText(file.text, backup?.text), mode: file.mode }
  return { text: recovered(file.text, folder).text, mode: recordOf(file.text)?.mode ?? file.mode }
}

function recovered(text: string, folder: string) {
  const host = hostOfFolder(recordOf(text)?.directory ?? folder)
  return operatorText(text, host === '*' ? '' : defaultUrlOf(host))
}

/** Whether the next update discards an edit of Starling's own lines in this directory's file. */
export function hasLostEdit({ folder, hosts, isReplaced, isOverruled }: FoundFolder): boolean {
  if (isOverruled) return true
  const record = isReplaced && typeof hosts === 'object' ? recordOf(hosts.text) : undefined
  if (record === undefined || typeof hosts !== 'object' || ownerOf(hosts.text) === 'ours') return false
  const own = recovered(hosts.text, folder)
  return own.hasLostEdit || (hasChecksum(hosts.text) && textHash(own.text) === record.hash)
}
