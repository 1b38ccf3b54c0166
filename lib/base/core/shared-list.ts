import { createLru } from './lru.ts'

const lists = createLru<string, readonly string[]>(1024)

/** Returns one array for equal lists of names, because thousands of blobs have the same few. */
export function sharedList(names: readonly string[]): readonly string[] {
  const key = JSON.stringify(names)
  const list = lists.get(key) ?? names
  lists.set(key, list)
  return list
}

/**
 * Returns one flat string for equal texts, because V8 stores each property name only once. Otherwise every decoded digest or name is a
 * further copy, and a slice retains the entire text that it was cut from.
 */
export function sharedText<T extends string>(text: T): T {
  return Object.keys({ __proto__: null, [text]: true })[0] as T
}
