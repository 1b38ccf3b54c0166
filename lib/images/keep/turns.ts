/** The limit applies to each purpose, so that waiting downloads delay neither a first copy nor an update. */
const turnsPerStep = 32
/** After this many searches in a row have found no keeper, the purpose `retry` gets only one turn in each interval. */
const refused = { searches: 32, intervalMs: 10_000 }

/**
 * - `first`: a request for an image's only copy.
 * - `further`: a request for another copy of a new image.
 * - `retry`: any other request for another copy.
 * - `update`: a report to an image's other keepers.
 * - `rewrite`: a change of this node's copy.
 */
const purposes = ['first', 'further', 'retry', 'update', 'rewrite'] as const
type TurnPurpose = (typeof purposes)[number]

/**
 * Limits the work that one step of the reconciler starts. The other images wait in line, by `keptName`, and cost nothing until their
 * turn. So the work of a step does not grow with the number of images that lack a copy.
 */
export class Turns {
  readonly #lines = new Map(purposes.map((purpose) => [purpose, { left: 0, waiting: new Set<string>() }]))
  #continuing = new Set<string>()
  #refusedSearches = 0
  #retryAtMs = -Infinity

  /** Call at the start of each step. */
  renew(nowMs: number): void {
    for (const line of this.#lines.values()) line.left = turnsPerStep
    if (this.#refusedSearches < refused.searches) return
    const isDue = nowMs >= this.#retryAtMs
    if (isDue) this.#retryAtMs = nowMs + refused.intervalMs
    this.#line('retry').left = Number(isDue)
  }

  #line(purpose: TurnPurpose) {
    return this.#lines.get(purpose) as { left: number; readonly waiting: Set<string> }
  }

  /** Returns whether this step has a turn left. If not, the image waits for one. */
  request(purpose: TurnPurpose, name: string): boolean {
    const { left, waiting } = this.#line(purpose)
    if (left > 0) waiting.delete(name)
    else waiting.add(name)
    return left > 0
  }

  /** Call after `request`, if the image has started its work. */
  use(purpose: TurnPurpose): void {
    this.#line(purpose).left -= 1
  }

  /** Has the next step plan an image, ahead of those that wait. */
  continue(name: string): void {
    this.#continuing.add(name)
  }

  searchRefused(): void {
    this.#refusedSearches += 1
  }

  /** Call when further copies may find a keeper again. */
  resume(): void {
    this.#refusedSearches = 0
  }

  get hasDue(): boolean {
    return (
      this.#continuing.size > 0 ||
      this.#lines.values().some(({ left, waiting }) => left > 0 && waiting.size > 0)
    )
  }

  /** The images of `continue` since the last call. */
  takeContinuing(): ReadonlySet<string> {
    const names = this.#continuing
    this.#continuing = new Set()
    return names
  }

  /** The waiting images for which turns are left. The caller must plan each one before it takes the next. */
  *takeWaiting(): Generator<string> {
    for (const line of this.#lines.values())
      for (const name of line.waiting) {
        if (line.left <= 0) break
        line.waiting.delete(name)
        yield name
      }
  }

  forget(name: string): void {
    for (const { waiting } of this.#lines.values()) waiting.delete(name)
  }
}
