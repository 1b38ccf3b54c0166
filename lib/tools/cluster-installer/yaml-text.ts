import { isDeepStrictEqual } from 'node:util'
import { type Document, isAlias, isMap, isNode, isScalar, isSeq, parse, parseDocument, stringify } from 'yaml'
import { isObject } from '../../base/core/is-object.ts'

/** Helm and Kubernetes read YAML 1.1, in which an unquoted `on` or `no` is a boolean. The parser's excerpt could show a credential. */
const readOptions = { version: '1.1', prettyErrors: false } as const
const nodeOptions = { aliasDuplicateObjects: false }

export const fromYaml = (text: string): unknown => parse(text, readOptions)

export const toYaml = (value: object): string =>
  stringify(value, { ...nodeOptions, compat: 'yaml-1.1', sortMapEntries: true, lineWidth: 0 })

/**
 * Changes a file that users edit so that it reads as `value`. Every entry that remains keeps its comments, position and style, and a
 * file that needs no change keeps its bytes.
 */
export function updateYaml(text: string, value: object): string {
  const wanted = JSON.parse(JSON.stringify(value))
  if (isDeepStrictEqual(fromYaml(text), wanted)) return text
  const document: Document = parseDocument(text.replaceAll('\r\n', '\n'), {
    ...readOptions,
    sortMapEntries: true,
  })
  // An anchor that changes would also change its aliases, so each node is compared by its earlier value.
  document.contents = updated(document, document.contents, document.toJS(), wanted) as Document['contents']
  const result = document.toString({ lineWidth: 0, flowCollectionPadding: false })
  return text.includes('\r\n') ? result.replaceAll('\n', '\r\n') : result
}

const hasAlias = (node: unknown): boolean =>
  isAlias(node) ||
  (isSeq(node) && node.items.some(hasAlias)) ||
  (isMap(node) && node.items.some(({ key, value }) => hasAlias(key) || hasAlias(value)))

function updated(document: Document, node: unknown, before: unknown, after: unknown): unknown {
  if (isDeepStrictEqual(before, after) && !hasAlias(node)) return node
  if (isMap(node) && isObject(before) && isObject(after)) {
    const nameOf = ({ key }: { readonly key: unknown }) => String(key)
    // The keys that `<<` has merged are added like new ones.
    node.flow &&= node.items.length > 0
    node.items = node.items.filter((pair) => Object.hasOwn(after, nameOf(pair)))
    for (const name of Object.keys(after).sort()) {
      const pair = node.items.find((one) => nameOf(one) === name)
      if (pair !== undefined) pair.value = updated(document, pair.value, before[name], after[name])
      else {
        const position = node.items.findLastIndex((one) => nameOf(one) < name) + 1
        node.items.splice(position, 0, document.createPair(name, after[name], nodeOptions))
      }
    }
    return node
  }
  if (isSeq(node) && Array.isArray(before) && Array.isArray(after)) {
    node.flow &&= node.items.length > 0
    const unused = new Set(before.keys())
    const take = (index: number | undefined) =>
      index !== undefined && unused.delete(index) ? index : undefined
    const equal = after.map((item) =>
      take(unused.values().find((old) => isDeepStrictEqual(before[old], item))),
    )
    node.items = after.map((item, index) => {
      const old = equal[index] ?? take(index) ?? -1
      return updated(document, node.items[old], before[old], item)
    })
    return node
  }
  const fresh = document.createNode(after, nodeOptions)
  if (!isNode(node)) return fresh
  const { comment, commentBefore, spaceBefore } = node
  // The comment after a block would follow its last entry.
  const comments = isScalar(fresh)
    ? { comment, commentBefore }
    : { commentBefore: [commentBefore, comment].filter(Boolean).join('\n') || undefined }
  return Object.assign(fresh, comments, { spaceBefore })
}
