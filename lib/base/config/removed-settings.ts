import { isObject } from '../core/is-object.ts'

/** A key of config.yaml, or one value of a key, that Starling rejects although a release accepted it. */
export interface RemovedSetting {
  /** The key's path, with dots between its parts. */
  readonly key: string
  /** The removed value, which may also be an entry of a mapping under the key. If absent, the key itself is removed. */
  readonly value?: string
  /** The operator's fix, as an imperative. */
  readonly replacement: string
}

/** The parser, the chart and the installers all report these. None of them converts a setting. */
export const removedSettings: readonly RemovedSetting[] = [
  { key: 'resolveTags', value: 'fresh', replacement: 'use current instead' },
  { key: 'private', value: 'auto', replacement: 'use credentials instead' },
  {
    key: 'public.duringOutage',
    value: 'hosts',
    replacement: 'use false instead, or true if every client of containerd may read every private image',
  },
  { key: 'transfer.mode', replacement: 'delete the key, because Starling always proxies blobs' },
  { key: 'transfer.relay', replacement: 'delete the key, which had no effect' },
  { key: 'transfer.stallTimeout', replacement: 'use registry.stallTimeout instead' },
]

/** One use of a removed setting in a document. */
export interface RemovedUse {
  readonly setting: RemovedSetting
  /** The keys that lead to the value. For an entry of a mapping, the last one is the entry's key. */
  readonly path: readonly string[]
  /** Names the key and its value. `setting.replacement` has the fix. */
  readonly message: string
}

/** A copy of the document without its removed keys and values. */
export function withoutRemovedSettings(document: unknown): unknown {
  const copy = structuredClone(document)
  for (const { path } of findRemovedSettings(copy))
    delete path.slice(0, -1).reduce((parent, key) => parent[key], Object(copy))[path.at(-1) ?? '']
  return copy
}

/**
 * Finds the removed keys and values in a document with the structure of config.yaml, which need not be valid.
 * @param prefix precedes each key in the messages, such as `config.` for the chart's values
 */
export function findRemovedSettings(document: unknown, prefix = ''): RemovedUse[] {
  return removedSettings.flatMap((setting) => {
    const path = setting.key.split('.')
    const given = path.reduce((parent, key) => (isObject(parent) ? parent[key] : undefined), document)
    if (given === undefined) return []
    const label = `${prefix}${setting.key}`
    if (setting.value === undefined) {
      const shown = typeof given === 'object' ? '' : ` (set to ${String(given).slice(0, 80)})`
      return [{ setting, path, message: `the key ${label}${shown} has been removed` }]
    }
    const removed = `the value ${setting.value} of ${label}`
    if (given === setting.value) return [{ setting, path, message: `${removed} has been removed` }]
    return Object.entries(isObject(given) ? given : {})
      .filter(([, value]) => value === setting.value)
      .map(([entry]) => ({
        setting,
        path: [...path, entry],
        message: `${removed}.${JSON.stringify(entry)} has been removed`,
      }))
  })
}
