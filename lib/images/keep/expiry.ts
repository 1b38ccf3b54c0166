import type { KeptImage } from '../../base/core/kept-image.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'

/** A result is used for this long. */
const registryCheckMs = 30_000
const maxRegistries = 1024

/**
 * Returns `KeepFacts.mayExpire`. Only an image whose period has ended causes a request to its registry.
 * @param onUp is called when a registry turns out to be up
 */
export function expiryCheck(
  isRegistryUp: (image: KeptImage) => Promise<boolean>,
  clock: Clock,
  onUp: () => void,
) {
  const checks = createLru<string, { isUp: boolean; untilMs: number }>(maxRegistries)
  return (image: KeptImage): boolean => {
    if (image.isImport) return true
    const known = checks.get(image.registry)
    if (known !== undefined && clock.monotonicMs() < known.untilMs) return known.isUp
    const check = { isUp: false, untilMs: clock.monotonicMs() + registryCheckMs }
    checks.set(image.registry, check)
    isRegistryUp(image).then(
      (isUp) => {
        check.isUp = isUp
        if (isUp) onUp()
      },
      () => {},
    )
    return false
  }
}
