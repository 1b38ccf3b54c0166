// New and returning nodes learn the imports from the ConfigMap starling-imports. It has one key for each entry, so a merge patch
// never overwrites a concurrent command's entries.

import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Entry, keyOf, mergeEntries, parseEntry } from '../../../base/archive/import-entries.ts'
import { describeError, ignoreErrors } from '../../../base/core/errors.ts'
import type { ClusterTools } from '../../cluster-installer/tools.ts'
import { printable } from '../output.ts'
import { type PluginSession, query } from './session.ts'

const name = 'starling-imports'

/** The valid entries of the ConfigMap, by key. */
export type Recorded = ReadonlyMap<string, Entry>

/** Empty for an account that may only exec. */
export async function readRecorded(tools: ClusterTools): Promise<Recorded> {
  const text = await query(tools, ['get', 'configmap', name, '--ignore-not-found', '--output=json']).catch(
    () => '',
  )
  const data: Readonly<Record<string, string>> = ignoreErrors(() => JSON.parse(text).data) ?? {}
  return new Map(
    Object.entries(data).flatMap(([key, value]) => {
      const entry = parseEntry(ignoreErrors(() => JSON.parse(value)))
      return entry === undefined ? [] : [[key, entry]]
    }),
  )
}

/** The data of a patch that adds entries, and deletes those that they replace. */
export function patchOf(recorded: Recorded, added: readonly Entry[]): Record<string, string | null> {
  const kept = new Set(mergeEntries([...recorded.values(), ...added]).map(keyOf))
  return Object.fromEntries([
    ...[...recorded].flatMap(([key, entry]) => (kept.has(keyOf(entry)) ? [] : [[key, null]])),
    ...added.map((entry) => [keyOf(entry), JSON.stringify(entry)]),
  ])
}

/** @returns whether the ConfigMap has the entries; otherwise, it prints a warning */
export async function record(
  { tools, context }: PluginSession,
  recorded: Recorded,
  added: readonly Entry[],
): Promise<boolean> {
  const data = patchOf(recorded, added)
  if (Object.keys(data).length === 0) return true
  try {
    // The patch can exceed the size of an argument.
    await using dir = await mkdtempDisposable(join(tmpdir(), 'kubectl-starling-'))
    const file = join(dir.path, 'patch')
    await writeFile(file, JSON.stringify({ data }))
    const patch = () => query(tools, ['patch', 'configmap', name, '--type=merge', `--patch-file=${file}`])
    await patch().catch(() => query(tools, ['create', 'configmap', name]).then(patch, patch))
    return true
  } catch (error) {
    const effect = `offline and new nodes will not learn of this change, because the ConfigMap ${name} was not updated`
    context.note(printable(`warning: ${effect}: ${describeError(error)}`))
    return false
  }
}
