import { minuteMs, SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedImage } from './simulated-node.ts'

export function start(count: number, settings?: string) {
  const cluster = new SimulatedCluster(settings)
  const first = cluster.add()
  while (cluster.nodes.length < count) cluster.add()
  /** Runs a job, whose image the kubelet then collects. */
  async function job(image: SimulatedImage): Promise<SimulatedImage> {
    first.run(image)
    first.drain()
    await cluster.pass(minuteMs)
    first.collect()
    return image
  }
  const copiesOf = (...images: SimulatedImage[]) => images.map((image) => cluster.keepers(image).length)
  return { cluster, first, job, copiesOf }
}
