import { isDeepStrictEqual } from 'node:util'
import { type Alias, isAlias, isMap, isNode, isScalar, isSeq, type Node, type Pair, type Scalar } from 'yaml'
import { isObject } from '../core/is-object.ts'
import { oddCharacter } from '../system/lookalikes.ts'
import { starProblem, type YamlProblem } from './yaml-problem.ts'

export interface ReaderOptions {
  /** Per file, counting the values that aliases repeat. */
  readonly maxValues: number
  readonly maxDepth: number
  /** The values in earlier documents of the same file. */
  readonly valuesRead: number
  /**
   * Accepts what kubectl accepts: repeated keys and anchors, unknown tags, and any character in a value. Manifests can be
   * large, so the reader also records no positions and stops at the first problem.
   */
  readonly isManifest: boolean
}

const configOptions: ReaderOptions = { maxValues: 100_000, maxDepth: 32, valuesRead: 0, isManifest: false }
/** Each one costs a search for images. */
const maxReplaced = 1000
/** The tags of YAML's core schema only restate a value's type (YAML 1.2 §10.3). */
const coreTag = /^tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq)$/

export interface ReaderProblem extends YamlProblem {
  /** Offset in the text. */
  readonly at: number
  /** The problem affects only one entry, so the rest remains usable. */
  readonly isLocal: boolean
  /** How the problem is handled when it is only a warning. */
  readonly instead?: string
}

/** A value of a manifest that a repetition of its key has replaced. */
export interface ReplacedValue {
  /** The offset of the repetition. */
  readonly at: number
  /** The keys that lead to `owner`. */
  readonly path: readonly string[]
  readonly owner: object
  readonly key: string
  readonly value: unknown
}

/** The path of a value in a file (JSON pointer, RFC 6901). */
export function pointerTo(parent: string, key: string | number): string {
  return `${parent}/${String(key).replaceAll('~', '~0').replaceAll('/', '~1')}`
}

/**
 * Converts YAML nodes to plain values within limits, and collects the problems that it finds.
 *
 * The package's `toJS` cannot do this. Its errors have no position, and one quotes a password that begins with `*`. It returns circular
 * values, and `maxAliasCount` does not limit the expanded size. Its `getIn` finds no position behind an alias or a merge key.
 */
export class YamlReader {
  readonly places = new Map<string, { key?: number; value: number }>()
  /** The source text of non-string scalars, such as `012`, by JSON pointer. */
  readonly typed = new Map<string, string>()
  readonly problems: ReaderProblem[] = []
  readonly replaced: ReplacedValue[] = []
  readonly #path: string[] = []
  readonly #text: string
  readonly #targets: ReadonlyMap<Alias, Node | undefined>
  readonly #options: ReaderOptions
  #values: number

  /** @param text the source of the nodes */
  constructor(text: string, root: Node, options = configOptions) {
    this.#options = options
    this.#values = options.valuesRead
    this.#text = text
    this.#targets = this.#aliasTargets(root)
  }

  get valuesRead(): number {
    return this.#values
  }

  read(node: Node | null | undefined, pointer: string, depth: number, at: number): unknown {
    if (this.#hasStopped()) return null
    const { isManifest } = this.#options
    const start = node?.range?.[0] ?? at
    if (!isManifest) {
      this.places.set(pointer, { ...this.places.get(pointer), value: start })
      this.typed.delete(pointer)
    }
    if (!this.#isWithinBounds(start, depth)) return null
    if (isAlias(node))
      return this.read(this.#targetOf(node, start, !isSection(pointer)), pointer, depth + 1, start)
    if (!isManifest && node?.tag !== undefined && !coreTag.test(node.tag))
      return this.#refuse(
        start,
        'YAML tags (!name) are not supported',
        'put the value in quotes',
        !isSection(pointer),
      )
    if (isMap(node)) return this.#readMap(node.items, pointer, depth, start)
    if (isSeq(node)) {
      return node.items.map((item, index) =>
        this.read(item as Node, this.#childPointer(pointer, index), depth + 1, start),
      )
    }
    return isScalar(node) ? this.#readScalar(node, pointer) : null
  }

  #childPointer(parent: string, key: string | number): string {
    return this.#options.isManifest ? '' : pointerTo(parent, key)
  }

  #readScalar(node: Scalar, pointer: string): unknown {
    if (this.#options.isManifest) return node.value
    this.#checkCharacters(node, isSection(pointer))
    if (typeof node.value !== 'string' && node.value !== null && node.source !== undefined)
      this.typed.set(pointer, node.source)
    return node.value
  }

  #readMap(items: readonly Pair[], pointer: string, depth: number, at: number): Record<string, unknown> {
    const result: Record<string, unknown> = Object.create(null)
    // Explicit keys override merged ones, and earlier merges override later ones.
    for (const item of items.filter(isMerge).toReversed()) {
      this.#merge(result, item.value as Node | null, pointer, depth + 1, (item.key as Node).range?.[0] ?? at)
    }
    const own = new Set<string>()
    for (const item of items) {
      if (isMerge(item)) continue
      const key = item.key as Node | null
      const keyAt = key?.range?.[0] ?? at
      const name = this.#keyName(key, depth === 0)
      if (name === undefined) {
        this.#refuse(keyAt, 'a key must be a plain name', 'put it in quotes')
        continue
      }
      const child = this.#childPointer(pointer, name)
      const value = item.value as Node | null
      const empty = isScalar(value) && value.tag === undefined && value.range?.[0] === value.range?.[1]
      this.places.set(child, { key: keyAt, value: keyAt })
      this.#path.push(name)
      const next = this.read(empty || value === null ? null : value, child, depth + 1, keyAt)
      this.#path.pop()
      result[name] = own.has(name) ? this.#repeat(result, name, next, { pointer, depth, at: keyAt }) : next
      own.add(name)
    }
    return result
  }

  /** Records a repeated key, and returns its value. Kubectl uses the last one. So does K3s, except that it merges a repeated section. */
  #repeat(
    owner: Record<string, unknown>,
    key: string,
    next: unknown,
    { pointer, depth, at }: { pointer: string; depth: number; at: number },
  ): unknown {
    const value = owner[key]
    if (this.#options.isManifest) {
      if (
        !isDeepStrictEqual(value, next) &&
        this.replaced.push({ at, path: [...this.#path], owner, key, value }) > maxReplaced
      )
        this.#refuse(
          at,
          `the document has more than ${maxReplaced} repeated keys`,
          'separate the documents with ---',
        )
      return next
    }
    const isJoined = depth === 0 && isObject(value) && isObject(next)
    // The key is not shown if it could be a misplaced password.
    const shown = pointer.startsWith('/configs') ? 'a key' : `the key ${JSON.stringify(key)}`
    this.problems.push({
      at,
      reason: 'duplicate',
      message: `${shown} appears twice`,
      hint: 'remove one of them',
      isLocal: true,
      instead: isJoined ? 'both are read' : 'the last one is used',
    })
    return isJoined ? Object.assign(value, next) : next
  }

  /** Applies a merge key (`<<: *name`, yaml.org/type/merge) to the keys that are not set yet. */
  #merge(
    result: Record<string, unknown>,
    value: Node | null,
    pointer: string,
    depth: number,
    at: number,
  ): void {
    if (!this.#isWithinBounds(at, depth)) return
    const node = isAlias(value) ? this.#targetOf(value, at) : value
    if (isSeq(node)) {
      for (const part of node.items.toReversed()) this.#merge(result, part as Node, pointer, depth + 1, at)
    } else if (isMap(node)) Object.assign(result, this.#readMap(node.items, pointer, depth, at))
    else if (node !== null) this.#refuse(at, '<< takes a mapping', 'write <<: *name, with &name at a mapping')
  }

  #keyName(key: Node | null, isTop: boolean): string | undefined {
    if (this.#options.isManifest && isAlias(key)) return this.#keyName(this.#targets.get(key) ?? null, isTop)
    if (!isScalar(key) || (key.tag !== undefined && !coreTag.test(key.tag))) return undefined
    if (!this.#options.isManifest || key.type === 'PLAIN') this.#checkCharacters(key, isTop)
    if (typeof key.value === 'string') return key.value
    return key.value === null ? undefined : key.source
  }

  #checkCharacters(node: Scalar, isTop: boolean): void {
    const [start = 0, end = 0] = node.range ?? []
    const odd = oddCharacter(this.#text.slice(start, end))
    if (odd !== undefined) this.problems.push({ ...odd, at: start + odd.at, isLocal: !isTop })
  }

  #hasStopped(): boolean {
    return this.#values > this.#options.maxValues || (this.#options.isManifest && this.problems.length > 0)
  }

  #isWithinBounds(at: number, depth: number): boolean {
    if (this.#hasStopped()) return false
    const { maxValues, maxDepth } = this.#options
    this.#values += 1
    if (this.#values > maxValues) {
      const message = `the file holds too many values: aliases (*name) multiply them, and the limit is ${maxValues}`
      // Any other problems are consequences of this one.
      this.problems.length = 0
      this.problems.push({ at, reason: 'too-many', message, hint: 'write the values out', isLocal: false })
    } else if (depth > maxDepth) {
      const message = `values are nested more than ${maxDepth} deep`
      this.problems.push({ at, reason: 'too-deep', message, hint: 'flatten them', isLocal: false })
    } else return true
    return false
  }

  #targetOf(alias: Alias, at: number, isLocal = true): Node | null {
    const target = this.#targets.get(alias)
    if (target !== undefined) return target
    if (alias.source === ':') return this.#refuse(at, starProblem.message, starProblem.hint, isLocal)
    const message = 'there is no anchor (&name) for this alias (*name)'
    const hint = 'put the value in quotes if it starts with *'
    this.problems.push({ at, reason: 'missing', message, hint, isLocal })
    return null
  }

  /** Maps each alias to the last preceding node with that anchor. */
  #aliasTargets(root: Node): Map<Alias, Node | undefined> {
    const anchors = new Map<string, Node>()
    const targets = new Map<Alias, Node | undefined>()
    const waiting: unknown[] = [root]
    while (waiting.length > 0) {
      const node = waiting.pop()
      if (!isNode(node)) continue
      if (isAlias(node)) {
        targets.set(node, anchors.get(node.source))
        continue
      }
      if (node.anchor !== undefined) {
        if (anchors.has(node.anchor) && !this.#options.isManifest)
          this.#refuse(
            node.range?.[0] ?? 0,
            'an anchor (&name) is set twice',
            'use a unique name for each anchor',
          )
        anchors.set(node.anchor, node)
      }
      if (isMap(node)) for (const pair of node.items.toReversed()) waiting.push(pair.value, pair.key)
      else if (isSeq(node)) for (const item of node.items.toReversed()) waiting.push(item)
    }
    return targets
  }

  #refuse(at: number, message: string, hint: string, isLocal = true): null {
    this.problems.push({ at, message, hint, isLocal })
    return null
  }
}

/** Whether the pointer is the root or a top-level section, which cannot be skipped safely. */
export function isSection(pointer: string): boolean {
  return pointer.split('/').length <= 2
}

function isMerge({ key }: Pair): boolean {
  return isScalar(key) && key.source === '<<' && key.type === 'PLAIN'
}
