// The ConfigMap starling-imports has one key for each entry. So a merge patch never overwrites a concurrent command's entries.

import { parseJson } from '../../../base/archive/documents.ts'
import { type Entry, keyOf, mergeEntries, parseEntry } from '../../../base/archive/import-entries.ts'
import { formatMessage, type StepInput } from '../../../images/import/cluster/messages.ts'

/** The valid entries, by key, that the ConfigMap has or that the plan adds. */
export function entriesIn(input: StepInput, kind: 'recorded' | 'patch'): Map<string, Entry> {
  const values = input.all(kind).flatMap((data) => Object.entries(data))
  return new Map(
    values.flatMap(([key, text]) => {
      const entry = parseEntry(parseJson(Buffer.from(text ?? '')))
      return entry === undefined ? [] : [[key, entry]]
    }),
  )
}

/** The messages that add entries to the ConfigMap, and delete those that they replace. */
export function patchMessages(input: StepInput, added: readonly Entry[]): string {
  const recorded = entriesIn(input, 'recorded')
  const kept = new Set(mergeEntries([...recorded.values(), ...added]).map(keyOf))
  return [
    ...[...recorded].flatMap(([key, entry]) => (kept.has(keyOf(entry)) ? [] : [{ [key]: null }])),
    ...added.map((entry) => ({ [keyOf(entry)]: JSON.stringify(entry) })),
  ]
    .map((change) => formatMessage('patch', change))
    .join('')
}
