// Reads the promises for an outage from a node's reports, as an operator would.

import type { ExplainView } from '../../../../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../../../../lib/base/core/ops-view.ts'
import { outageReadiness } from '../../../../../lib/base/core/outage-readiness.ts'
import type { Facts } from './facts.ts'
import type { Pull } from './steps.ts'

interface Reports {
  readonly listings: readonly (readonly ImageView[])[]
  readonly explanation: ExplainView | undefined
}

/** Each list has the builds that would keep one promise to the pull. */
export function promisesIn(
  { listings, explanation }: Reports,
  name: string,
  pull: Pull,
  facts: Facts,
  buildOf: (digest: string) => number,
): number[][] {
  const ran = facts.buildsThatRan(pull)
  const listed = listings.flatMap((all) => {
    const rows = all.filter(({ reference }) => reference === name)
    const pullable = rows.filter(({ withoutRegistry }) => withoutRegistry?.pullable)
    const forAnyPod = pullable.filter(({ withoutRegistry }) => withoutRegistry?.reason !== 'namespaces')
    // `images` promises a build to any pod, or to the namespaces that have run it, which may have run a newer one too.
    if (forAnyPod.length > 0) return [forAnyPod.map(({ digest }) => buildOf(digest))]
    const isOffered = pullable.some(({ digest }) => ran.includes(buildOf(digest)))
    // `status` counts the name as ready, so the workload that uses it must start.
    const isCounted = facts.wasLastToRun(pull) && outageReadiness(rows).ready > 0
    return isOffered || isCounted ? [[facts.newestThatRan(pull) ?? -1]] : []
  })
  const explained = explanation?.outcome === 'cluster' && explanation.digest
  return explained ? [...listed, [buildOf(explained)]] : listed
}
