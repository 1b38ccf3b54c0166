/**
 * The pin of a copy that `kubectl starling import` created. It is an image of its own, named `repository:tag@digest`, because
 * a CRI pull erases the labels of the tag and of the name by digest. CRI reports an image as pinned if any of its names is.
 */
import { hash } from 'node:crypto'
import { list, number, object, type TypeOf, text } from './api/shape.ts'

export const importRecordSchema = object({
  /** The full name in the archive. */
  name: text,
  /** The requested number of copies, or `all`. */
  copies: text,
  /** Orders the imports of one name, even if clocks differ. A repair keeps it. */
  importedMs: number,
  /** Empty if the image runs anywhere. */
  platforms: list(text),
  /** The `nodeKey` of each node that pinned a copy. */
  holders: list(text),
  /** The `nodeKey` of each node that the import did not reach. */
  missed: list(text),
})

export interface ImportRecord extends TypeOf<typeof importRecordSchema> {}

/** Keeps a record within containerd's limit of 4,096 bytes for a label. */
export const maxRecordedNodes = 100

export function nodeKey(name: string): string {
  return hash('sha256', name, 'base64url').slice(0, 8)
}

/** Returns undefined if the label is absent or malformed. */
export function parseImportRecord(label: string | undefined): ImportRecord | undefined {
  if (label === undefined) return undefined
  try {
    const record = JSON.parse(label) as ImportRecord
    const lists = [[record.name, record.copies], record.platforms, record.holders, record.missed]
    const hasTexts = lists.every((items) => items.every((item) => typeof item === 'string'))
    return hasTexts && Number.isSafeInteger(record.importedMs) ? record : undefined
  } catch {
    return undefined
  }
}

/** The command that applies a node's import to the cluster again. */
export function repairCommand(name: string, node: string): string {
  return `kubectl starling import --repair ${name} --node ${node}`
}
