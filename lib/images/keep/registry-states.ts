import { highestCopyLimit, type KeptImage } from '../../base/core/kept-image.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import type { RegistryState } from './plan/policy.ts'

/** A result is used for this long. */
const registryCheckMs = 30_000
const maxRepositories = 2 * highestCopyLimit

/**
 * Returns `KeepFacts.registryOf`, which starts a check if it has no recent result. A registry can fail for some of its repositories, so
 * each has its own check, one at a time. Only `up` permits a deletion, so the other states also apply during the next check.
 * @param onChange is called when a check has changed the state
 */
export function registryStates(
  check: (image: KeptImage) => Promise<RegistryState>,
  clock: Clock,
  onChange: (repository: string) => void,
) {
  const results = createLru<string, { state: RegistryState | undefined; untilMs: number }>(maxRepositories)
  const queues = createLru<string, TaskQueue>(maxRepositories)
  return (image: KeptImage): RegistryState | undefined => {
    const { registry, repository } = image
    const key = `${registry}/${repository}`
    const known = results.get(key)
    if (known !== undefined && clock.monotonicMs() < known.untilMs) return known.state
    const next = { state: known?.state === 'up' ? undefined : known?.state, untilMs: Infinity }
    const queue = queues.get(registry) ?? new TaskQueue()
    results.set(key, next)
    queues.set(registry, queue)
    void queue.run(async () => {
      const [before, state] = [next.state, await check(image).catch(() => 'down' as const)]
      Object.assign(next, { state, untilMs: clock.monotonicMs() + registryCheckMs })
      if (state !== before) onChange(repository)
    })
    return next.state
  }
}
