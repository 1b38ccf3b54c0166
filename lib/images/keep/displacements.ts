import { keptName } from '../../base/core/kept-image.ts'
import type { KeeperOptions } from './keeper-options.ts'
import type { KeepFacts } from './plan/image-plan.ts'
import { isDisplaceable } from './plan/policy.ts'
import type { SizedCopy } from './plan/value.ts'

/** A last copy moves for this long after the last request for its space. */
const displacementMs = 30_000

/** Decides whether copies may make way for another one, and tracks those that first try to move. */
export class Displacements {
  readonly #options: Pick<KeeperOptions, 'policy' | 'clock'>
  readonly #registryOf: KeepFacts['registryOf']
  /** By `keptName`. */
  readonly #movingUntilMs = new Map<string, number>()

  constructor(options: Pick<KeeperOptions, 'policy' | 'clock'>, registryOf: KeepFacts['registryOf']) {
    this.#options = options
    this.#registryOf = registryOf
  }

  /** Undefined while the registry of a last copy is being checked. */
  allows({ copy, role }: SizedCopy): boolean | undefined {
    if (role !== 'last') return true
    const { policy, clock } = this.#options
    const registry = this.#registryOf(copy)
    return registry && isDisplaceable(policy(), copy, registry, clock.wallMs())
  }

  /** Returns whether one of `chosen` must stay. All such copies are then marked in `holdings`, so that the next choice skips them. */
  protect(chosen: readonly SizedCopy[], holdings: SizedCopy[]): boolean {
    if (chosen.every((one) => this.allows(one) !== false)) return false
    for (const [index, one] of holdings.entries())
      if (this.allows(one) === false) holdings[index] = { ...one, isIrreplaceable: true }
    return true
  }

  move(copies: readonly SizedCopy[]): void {
    for (const { copy } of copies)
      this.#movingUntilMs.set(keptName(copy), this.#options.clock.monotonicMs() + displacementMs)
  }

  isMoving(name: string): boolean {
    return this.#options.clock.monotonicMs() < (this.#movingUntilMs.get(name) ?? -Infinity)
  }

  delete(name: string): void {
    this.#movingUntilMs.delete(name)
  }
}
