import { advice } from '../../base/core/advice.ts'
import type { TagName } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { Withdrawals } from '../access/withdrawals.ts'
import { nameOf } from './tag-pulls.ts'
import type { RecordedTag } from './tag-resolver.ts'

const maxTags = 256
const reportMs = 86_400_000

/** The finding and the first fix for each kind of withdrawal. */
const reports = {
  deleted: [
    (names: string) => `the cluster serves ${names}, which the registry no longer serves without credentials`,
    'restore the image in its registry and pull it',
  ],
  refused: [
    (names: string) => `the registry now requires credentials for ${names}, which was public`,
    'give its pods a pull secret and deploy a newer build, make it public again',
  ],
  blocked: [
    (names: string) => `the registry blocks ${names}, so no node can pull it`,
    'deploy another build, lift the block in the registry',
  ],
} as const

/** Reports the withdrawn public images, and the tags that the cluster has served in the past day although their registry denies them. */
export class WithdrawnTags {
  readonly #held: (name: TagName) => readonly Digest[]
  readonly #clock: Clock
  readonly #withdrawn: Withdrawals['list']
  readonly #served = createLru<string, { readonly name: TagName; readonly atMs: number }>(maxTags)

  constructor(
    held: (name: TagName) => readonly Digest[],
    clock: Clock,
    withdrawn: Withdrawals['list'] = () => [],
  ) {
    this.#held = held
    this.#clock = clock
    this.#withdrawn = withdrawn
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
    const served = [...this.#served].flatMap(([text, { name, atMs }]) =>
      this.#clock.monotonicMs() - atMs < reportMs && this.#held(name).length > 0 ? text : [],
    )
    const byState = Object.groupBy(this.#withdrawn(), ({ state }) => state)
    return (['deleted', 'refused', 'blocked'] as const).flatMap((state) => {
      const found = (byState[state] ?? []).map(
        ({ image: { registry, repository, reference } }) =>
          `${registry}/${repository}${isDigest(reference) ? '@' : ':'}${reference}`,
      )
      const names = [...new Set(state === 'deleted' ? [...found, ...served] : found)].sort()
      if (names.length === 0) return []
      const removal = advice.command(`remove ${names.slice(0, 3).join(' ')} --all-builds`)
      const [finding, fix] = reports[state]
      return [problem('IMAGE_WITHDRAWN', finding(someOf(names, 3)), `${fix}, or run ${removal}`)]
    })
  }
}
