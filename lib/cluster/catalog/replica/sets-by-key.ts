/** A multimap that keeps no empty set. */
export class SetsByKey<K, V> extends Map<K, Set<V>> {
  of(key: K): V[] {
    return [...(this.get(key) ?? [])]
  }

  add(key: K, value: V): void {
    this.set(key, (this.get(key) ?? new Set()).add(value))
  }

  remove(key: K, value: V): void {
    const values = this.get(key)
    values?.delete(value)
    if (values?.size === 0) this.delete(key)
  }
}
