import { describeError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import type { PodFacts, ReadNamespace } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { within } from '../../base/system/within.ts'
import { listingMs } from '../access/rules/pulling-pods.ts'

const maxPods = 1_024

/**
 * Returns a function that finds the creation time of a pod's namespace. That time is infinite if it is unknown, so that no record counts.
 * A pod never moves to a later namespace, so each pod costs one request, and a late response serves the kubelet's retry.
 */
export function namespaceTimes(readNamespace: ReadNamespace | undefined, log: Logger) {
  const known = createLru<string, number>(maxPods)

  async function read({ namespace, uid, createdAt }: PodFacts): Promise<number> {
    const key = `${namespace} ${uid} ${createdAt}`
    const createdMs = known.get(key) ?? (await readNamespace?.(namespace))?.createdMs ?? Infinity
    if (createdAt !== undefined) known.set(key, createdMs)
    return createdMs
  }

  return (pod: PodFacts): Promise<number> =>
    within(listingMs, read(pod)).catch((error: unknown) => {
      const fields = { namespace: pod.namespace, error: describeError(error) }
      log.warn(fields, 'cannot read a namespace, so its pods get no private image')
      return Infinity
    })
}
