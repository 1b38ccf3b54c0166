/**
 * Maps each key to distinct values, in the order of their addition. Most keys have one value, for which a set would waste memory. A
 * value must therefore not be a set itself.
 */
export class MultiMap<K, V extends object | string> {
  readonly #values = new Map<K, V | Set<V>>()

  keys(): MapIterator<K> {
    return this.#values.keys()
  }

  of(key: K): readonly V[] {
    const values = this.#values.get(key)
    if (values === undefined) return []
    return values instanceof Set ? [...values] : [values]
  }

  has(key: K, value: V): boolean {
    const values = this.#values.get(key)
    return values instanceof Set ? values.has(value) : values === value
  }

  add(key: K, value: V): void {
    const values = this.#values.get(key)
    if (values instanceof Set) values.add(value)
    else this.#values.set(key, values === undefined ? value : new Set([values, value]))
  }

  remove(key: K, value: V): void {
    const values = this.#values.get(key)
    const isLast = values instanceof Set ? values.delete(value) && values.size === 0 : values === value
    if (isLast) this.#values.delete(key)
  }
}
