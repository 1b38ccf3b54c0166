import assert from 'node:assert/strict'
import { createContainer } from '../support/containers.ts'
import { buildImage } from '../support/oci-image.ts'
import type { RoundPlan } from './plan.ts'
import { startPull } from './pull.ts'
import type { Testbed } from './testbed.ts'

/**
 * Pulls a small image on the round's first node. The returned function creates its container, so that `keepUsed` copies the image
 * during the fault. Copies of the round's own image would change its holders, and so make the fault harmless.
 * A node without earlier pulls has no workload.
 */
export async function prepareWorkload(testbed: Testbed, plan: RoundPlan, name: string) {
  if (plan.history === 'fresh') return undefined
  const node = testbed.nodes[plan.order[0] ?? 0] ?? assert.fail('the round has no node')
  const image = await buildImage({ seed: `workload ${name}`, layers: [{ sizeBytes: 1000 }] })
  const reference = await testbed.push(`team/workload-${name}`, image)
  assert.equal((await startPull(node, reference, image.config.digest).result).error, undefined)
  return async () => {
    await createContainer(node.containerd, reference)
    testbed.workloads.push(reference)
  }
}
