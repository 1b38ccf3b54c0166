import { registryUrl } from '../../adapters/hosts-toml/configured-hosts.ts'
import { advice } from '../../base/core/advice.ts'
import { type Problem, problem } from '../../base/core/problems.ts'

const dayMs = 86_400_000

/** Suggests the removal of each endpoint that has been silent for a day, because it delays every pull. */
export function longSilences(
  silent: readonly { registry: string; url: string; forMs: number }[],
  blocked: readonly string[] = [],
): Problem[] {
  return silent
    .filter(({ forMs }) => forMs >= dayMs)
    .map(({ registry, url }) => {
      const { host } = new URL(url)
      const step =
        host === URL.parse(registryUrl(registry))?.host
          ? `block it: ${advice.set({ blockedRegistries: [...blocked, registry] })}`
          : `remove it from the endpoints of ${registry}`
      const cause = `${host} has not responded for over a day`
      return problem('REGISTRY_UNREACHABLE', cause, `if it is never reachable, ${step}`)
    })
}
