import { advice } from './advice.ts'
import { ignoreErrors } from './errors.ts'

/**
 * The pin of a copy that `kubectl starling import` created. It is an image of its own, named `repository:tag@digest`, because
 * a CRI pull erases the labels of the tag and of the name by digest. CRI reports an image as pinned if any of its names is.
 */
export interface ImportRecord {
  /** The full name in the archive. */
  readonly name: string
  /** The requested number of copies, or `all`. */
  readonly copies: string
  /** The revision of the entry. */
  readonly importedMs: number
  /** Empty if the image runs anywhere. */
  readonly platforms: readonly string[]
  /** Absent until lib/images/import/cluster/migrate-pins.ts has converted the record. */
  readonly sizeBytes?: number
}

/** The origin that `starling images --pinned` shows. */
export const pluginSource = 'kubectl starling import'

/** Labels a name that stays after its import was removed. A missing label cannot show that, because any pull erases labels. */
export const importEndedLabel = 'starling.io/import-ended'

/** Begins the tag under which a node stores an archive's image until its import is accepted. */
export const stagedTagPrefix = 'starling-staged-'

/** Returns undefined if the label is absent or malformed. */
export function parseImportRecord(label: string | undefined): ImportRecord | undefined {
  if (label === undefined) return undefined
  return ignoreErrors(() => {
    const record = JSON.parse(label) as ImportRecord
    const lists = [[record.name, record.copies], record.platforms]
    const hasTexts = lists.every((items) => items.every((item) => typeof item === 'string'))
    return hasTexts && Number.isSafeInteger(record.importedMs) ? record : undefined
  })
}

/** The command that applies a node's import to the cluster again. */
export function repairCommand(name: string, node: string): string {
  return advice.plugin(`import --repair ${name} --node ${node}`)
}
