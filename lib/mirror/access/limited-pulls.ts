import { type PodFacts, userIdOf } from '../../base/core/pods.ts'
import type { Clock } from '../../base/core/ports.ts'
import { limitExpiryMs } from '../../base/core/rate-limit.ts'
import { LimitedUsers } from './limited-users.ts'
import { reportsRateLimit } from './rules/pull-errors.ts'
import { hasFailedPull, type PulledName } from './rules/pulling-pods.ts'

export interface LimitedPullsOptions {
  /** Whether the last host that containerd reaches limits Starling's own request now. A limit that has ended explains no failure. Never rejects. */
  readonly isLimited: (name: PulledName) => Promise<boolean>
  readonly clock: Clock
}

/**
 * Decides whether a rate limit explains the failure of a private pull. A limit on Starling's anonymous requests does not, because the
 * registry may still refuse a revoked secret. Neither does a limit on the pod alone, because its author can exhaust any account.
 * From 2.1, containerd hides the response of a token service behind the mirror's, so a limit there explains no failure.
 */
export class LimitedPulls {
  readonly #options: LimitedPullsOptions
  /** Only a pod's status renews an entry, so a revocation takes effect even if the limit lasts. */
  readonly #reported: LimitedUsers<true>

  constructor(options: LimitedPullsOptions) {
    this.#options = options
    this.#reported = new LimitedUsers(options.clock, limitExpiryMs)
  }

  /** Whether the registry limits Starling and each of these pods. Never rejects. */
  async areLimited(waiting: readonly PodFacts[], name: PulledName): Promise<boolean> {
    const { registry } = name
    if (!(await this.#options.isLimited(name))) return false
    const reporting = waiting.filter((pod) => reportsRateLimit(pod, name))
    for (const pod of reporting) this.#reported.add(registry, userIdOf(pod), true)
    const others = waiting.filter((pod) => !reporting.includes(pod))
    return others.every((pod) => !hasFailedPull(pod, name) && this.#reported.get(registry, userIdOf(pod)))
  }
}
