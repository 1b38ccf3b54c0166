import { spareBytes } from '../../../../base/core/disk-space.ts'
import { importsClient } from '../../../../images/import/cluster/client.ts'
import type { SurveyedNode } from '../../../../images/import/desired/placement.ts'
import type { PodStep } from './step.ts'

/** A node with this much space receives an archive of unknown or compressed size, even if another node has more. */
const ampleBytes = 10 * 2 ** 30

export const chooseReceiver: PodStep<'choose-receiver'> = async ({ sizeBytes, maxDisk }, { config }) => {
  const node = importsClient(config.ops.socket)
  const spare = ({ disk }: Pick<SurveyedNode, 'disk'>) => spareBytes(disk, maxDisk ?? config.diskLimits.admit)
  if (spare({ disk: await node.disk() }) >= ampleBytes + sizeBytes) return { node: undefined }
  const [best] = (await node.survey([])).sort(
    (a, b) => spare(b) - spare(a) || (b.disk?.freeBytes ?? 0) - (a.disk?.freeBytes ?? 0),
  )
  return { node: best?.name }
}
