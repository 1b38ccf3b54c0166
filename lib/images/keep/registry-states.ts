import type { KeptImage } from '../../base/core/kept-image.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { RegistryState } from './plan/policy.ts'

/** A result is used for this long. */
const registryCheckMs = 30_000
const maxRegistries = 1024

/**
 * Returns `KeepFacts.registryOf`, which starts a check if it has no recent result. Only `up` permits a deletion, so the other states
 * also apply during the next check.
 * @param onChange is called when a check has changed the state
 */
export function registryStates(
  check: (image: KeptImage) => Promise<RegistryState>,
  clock: Clock,
  onChange: () => void,
) {
  const results = createLru<string, { state: RegistryState | undefined; untilMs: number }>(maxRegistries)
  return (image: KeptImage): RegistryState | undefined => {
    const known = results.get(image.registry)
    if (known !== undefined && clock.monotonicMs() < known.untilMs) return known.state
    const next = {
      state: known?.state === 'up' ? undefined : known?.state,
      untilMs: clock.monotonicMs() + registryCheckMs,
    }
    results.set(image.registry, next)
    void check(image)
      .catch(() => 'down' as const)
      .then((state) => {
        if (state === next.state) return
        Object.assign(next, { state })
        onChange()
      })
    return next.state
  }
}
