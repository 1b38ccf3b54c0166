// Selects revisions of the Helm release. Every history is sorted from the oldest revision to the newest.

import { isOlder } from '../../../base/core/versions.ts'
import type { ChartValues } from './values.ts'

export interface Revision {
  readonly number: number
  /** The version of Starling. */
  readonly version: string
  /** Helm's status, such as `deployed` or `failed`. */
  readonly status: string
  readonly description: string
  /** Only the values that were passed to Helm. */
  readonly values: ChartValues
}

/** Starts the description of a rollback, also of Helm's own. */
export const rollbackMark = 'Rollback'
/** With the next revision, this is Helm's default limit. */
const recentRevisions = 9

export const wasApplied = ({ status }: Pick<Revision, 'status'>): boolean =>
  status === 'deployed' || status === 'superseded'

/** Builds from Git can share a version number. */
function buildOf({ version, values: { image, program } }: Revision): string {
  return `${version} ${image?.repository ? image.digest || image.tag || version : program?.digest}`
}

/** The last applied revision of another build than the current one, and the revision that has replaced that build. */
function lastChangeOfBuild<T extends Revision>(history: readonly T[]): { from: T; to: T } | undefined {
  const current = history.at(-1)
  if (current === undefined) return undefined
  const isCurrent = (revision: T) => buildOf(revision) === buildOf(current)
  const from = history.findLast((revision) => wasApplied(revision) && !isCurrent(revision))
  return from && { from, to: history.find((one) => one.number > from.number && isCurrent(one)) ?? current }
}

/**
 * The revision to which a rollback returns. After a rollback, that is a revision of the current build, so repeating the command
 * finishes it, and neither restores the rejected build nor goes back further.
 * @param version selects the last revision of this version instead
 */
export function rollbackTarget<T extends Revision>(history: readonly T[], version?: string): T | undefined {
  const applied = history.filter(wasApplied)
  if (version !== undefined) return applied.findLast((revision) => revision.version === version)
  const change = lastChangeOfBuild(history)
  if (change === undefined) return undefined
  const { from, to } = change
  const wentBack =
    from.version === to.version ? to.description.startsWith(rollbackMark) : isOlder(to.version, from.version)
  return wentBack ? (applied.findLast((revision) => buildOf(revision) === buildOf(to)) ?? to) : from
}

/** The revisions to delete before the next one. Helm's own limit would also delete those that a rollback needs. */
export function expiredRevisions<T extends Revision>(history: readonly T[]): T[] {
  const applied = history.filter(wasApplied)
  const current = applied.at(-1)
  const change = lastChangeOfBuild(applied)
  const olderVersion = current && applied.findLast(({ version }) => isOlder(version, current.version))
  const needed = [current, change?.from, change?.to, olderVersion]
  return history.slice(0, -recentRevisions).filter((revision) => !needed.includes(revision))
}
