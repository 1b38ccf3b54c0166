import { createLru } from './lru.ts'

const lists = createLru<string, readonly string[]>(1024)

/** Returns one array for equal lists of names, because thousands of blobs have the same few. */
export function sharedList(names: readonly string[]): readonly string[] {
  const key = JSON.stringify(names)
  const list = lists.get(key) ?? names
  lists.set(key, list)
  return list
}
