import assert from 'node:assert/strict'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { ingestedBytes, type Lab, type LabNode, registry } from './containerd-lab.ts'
import { pull } from './private-lab.ts'
import { outlook } from './private-nodes.ts'

/** Waits until a node lists an image with this reason for its access. */
export const shows = (node: LabNode, name: string, reason: string) =>
  eventually(async () => (await outlook(node, name)) === reason, {
    timeoutMs: 60_000,
    what: `${name} is ${reason}`,
  })

/** Starts a private pull on the first node, whose base layer stays in flight until `finish`. */
export async function startDownload(lab: Lab, repository: string) {
  const first = lab.node(0)
  const base = await buildImage({ seed: repository, layers: [{ sizeBytes: 24_000_000 }] })
  const layer = base.layers[0]?.digest ?? assert.fail()
  await lab.push(`${repository}:1`, base)
  lab.upstream.forget()
  lab.proxy.setRate(1_000_000)
  const pulling = pull(first, `${registry}/${repository}:1`, pullSecret)
  await eventually(async () => (await ingestedBytes(first.containerd, layer)) > 0, { timeoutMs: 30_000 })
  const finish = () => {
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
    return pulling
  }
  return { base, layer, finish }
}
