import { advice } from '../../base/core/advice.ts'
import type { TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import { nameOf } from './tag-pulls.ts'
import type { RecordedTag } from './tag-resolver.ts'

const maxTags = 256
const reportMs = 86_400_000

/** The tags that the cluster has served in the past day, although their registry is up and has deleted or closed them. */
export class WithdrawnTags {
  readonly #held: (name: TagName) => readonly Digest[]
  readonly #clock: Clock
  readonly #served = createLru<string, { readonly name: TagName; readonly atMs: number }>(maxTags)

  constructor(held: (name: TagName) => readonly Digest[], clock: Clock) {
    this.#held = held
    this.#clock = clock
  }

  /** @param wasPublic the registry has served the chosen build without credentials, so a refusal is news */
  decided(name: TagName, { basis, build, check }: RecordedTag, wasPublic: boolean): void {
    // The fix removes what may be the only copies, so no proxy's or cache's response suffices.
    const isRefused = check !== undefined && 'refusedBy' in check && check.refusedBy === 'registry'
    const isWithdrawn = isRefused && (check.state === 'missing' || wasPublic)
    if (check?.state === 'served') this.#served.delete(nameOf(name))
    else if (isWithdrawn && basis === 'unchecked' && build?.digest !== undefined)
      this.#served.set(nameOf(name), { name, atMs: this.#clock.monotonicMs() })
  }

  problems(): Problem[] {
    const names = [...this.#served].flatMap(([text, { name, atMs }]) =>
      this.#clock.monotonicMs() - atMs < reportMs && this.#held(name).length > 0 ? text : [],
    )
    if (names.length === 0) return []
    const finding = `the cluster has served ${someOf(names.sort(), 3)}, which the registry no longer serves without credentials`
    const removal = advice.command(`remove ${names.slice(0, 3).join(' ')} --all-builds`)
    return [
      problem('IMAGE_WITHDRAWN', finding, `restore the image in its registry and pull it, or run ${removal}`),
    ]
  }
}
