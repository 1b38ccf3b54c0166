// Decides which names and pins go with a tag. Besides its tags, an image has aliases: `repository@digest`, CRI's `sha256:…`
// and the pin of a spread. Any one of them keeps the image in the store, and any pinned one keeps it from the kubelet.

import { isDigest } from '../core/digest.ts'
import { imageLabels, isPinnedByOthers } from '../core/image-labels.ts'
import type { Labels } from '../core/image-writer.ts'
import { parseImportRecord } from '../core/import-record.ts'
import { parseReference, parseStoredName, type Reference } from '../core/reference.ts'

export interface StoredName {
  readonly name: string
  readonly target: string
  /** The entries of the target, if it is an index. */
  readonly entries: readonly string[]
  readonly labels: Labels
}

export interface NameChanges {
  readonly remove: readonly string[]
  readonly unpin: readonly string[]
  /** The aliases of a replaced build, which stay for the pods that use it. */
  readonly former: readonly string[]
}

export const digestsOf = ({ target, entries }: StoredName): string[] => [target, ...entries]
export const recordOf = ({ labels }: Pick<StoredName, 'labels'>) =>
  parseImportRecord(labels[imageLabels.importRecord])

export function isInRepository(name: string, { registry, repository }: Reference): boolean {
  const reference = parseStoredName(name)
  return reference?.registry === registry && reference.repository === repository
}

const isTimedPin = ({ name, labels }: StoredName) =>
  imageLabels.pinnedUntil in labels && parseStoredName(name) === undefined
const isAlias = (image: StoredName) => isDigest(image.name) || isTimedPin(image)
const isTagged = ({ name }: StoredName) => parseStoredName(name)?.tag !== undefined

/** The names that a reference selects directly. A digest selects every tag of that image in the repository. */
export function selectedBy<T extends StoredName>(name: string, stored: readonly T[]): T[] {
  const reference = parseReference(name)
  return stored.filter(
    (image) =>
      isInRepository(image.name, reference) &&
      (reference.digest === undefined
        ? parseStoredName(image.name)?.tag === reference.tag
        : image.target === reference.digest),
  )
}

/** Returns the aliases of `digests` that belong to none of the `owners`. */
function unownedAliases(
  name: string,
  digests: ReadonlySet<string>,
  stored: readonly StoredName[],
  isOwner: (image: StoredName) => boolean,
): StoredName[] {
  const reference = parseReference(name)
  const isOwn = (image: StoredName) => isInRepository(image.name, reference)
  const isCandidate = (image: StoredName) => isAlias(image) || (isOwn(image) && !isTagged(image))
  const owners = stored.filter((image) => !isCandidate(image) && isOwner(image))
  const hasOwner = (alias: StoredName) =>
    owners.some((owner) => digestsOf(owner).includes(alias.target) && (isAlias(alias) || isOwn(owner)))
  return stored.filter((image) => digests.has(image.target) && isCandidate(image) && !hasOwner(image))
}

function obsoletePins(name: string, digests: ReadonlySet<string>, stored: readonly StoredName[]): string[] {
  const isPinned = ({ labels }: StoredName) => imageLabels.ownPin in labels || isPinnedByOthers(labels)
  return unownedAliases(name, digests, stored, isPinned)
    .filter(({ labels }) => imageLabels.ownPin in labels)
    .map((image) => image.name)
}

/**
 * Plans the removal of an image, with the builds that imports have replaced.
 * @param elsewhere the digests of the name on other nodes, because a pull by digest stores no tag
 */
export function planRemoval(
  name: string,
  stored: readonly StoredName[],
  elsewhere: readonly string[] = [],
): NameChanges {
  const pins = stored.filter((image) => recordOf(image)?.name === name)
  const selected = [...new Set([...selectedBy(name, stored), ...pins])]
  const former = stored.filter(({ labels }) => labels[imageLabels.formerName] === name)
  const digests = new Set([
    ...selected.flatMap(digestsOf),
    ...former.map(({ target }) => target),
    ...elsewhere,
  ])
  const rest = stored.filter((image) => !selected.includes(image))
  const remove = [...selected, ...unownedAliases(name, digests, rest, () => true)].map((image) => image.name)
  return {
    remove,
    unpin: obsoletePins(name, digests, rest).filter((one) => !remove.includes(one)),
    former: [],
  }
}

/** Plans the release of the builds that `name` selected before an import. */
export function planRelease(
  name: string,
  before: readonly StoredName[],
  after: readonly StoredName[],
): NameChanges {
  const digests = new Set(selectedBy(name, before).flatMap(digestsOf))
  const orphans = unownedAliases(name, digests, after, () => true)
  return {
    remove: orphans.filter(isTimedPin).map((image) => image.name),
    unpin: obsoletePins(name, digests, after),
    former: orphans.filter((image) => !isTimedPin(image)).map((image) => image.name),
  }
}
