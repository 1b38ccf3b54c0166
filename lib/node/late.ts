/**
 * Breaks a dependency cycle: holds a part that a later stage creates, for the callbacks of an earlier one. A stage must
 * not read it while it is creating its own parts.
 */
export class Late<T extends object> {
  readonly #name: string
  #part: T | undefined

  constructor(name: string) {
    this.#name = name
  }

  provide(part: T): void {
    this.#part = part
  }

  /** @throws Error if the part has not been created yet */
  get(): T {
    if (this.#part === undefined) throw new Error(`${this.#name} was used before it was created`)
    return this.#part
  }

  /** For a callback that may run during the start. */
  ifCreated(): T | undefined {
    return this.#part
  }
}
