import { bytesOf, fetchCommand, type MissingLayer } from '../../../base/core/repair.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { formatSize } from '../../../base/core/units.ts'
import type { ImageCount } from '../../cluster-installer/repair/plan/image-count.ts'
import { nameOf } from '../../cluster-installer/repair/plan/pod-images.ts'
import { registryBytes } from '../../cluster-installer/repair/plan/queue.ts'
import type { RepairPlan, RepairResult, UnrepairedImage } from '../../cluster-installer/repair/repair.ts'
import { counted, formatTable, printable } from '../output.ts'

function countText({ names, otherBuilds }: ImageCount): string {
  if (otherBuilds.length === 0) return counted(names.length, 'image')
  const others = counted(otherBuilds.length, 'other build')
  return names.length === 0
    ? counted(otherBuilds.length, 'build')
    : `${counted(names.length, 'image')} and ${others}`
}

export function repairPlanText({ images, count }: RepairPlan): string {
  const downloads = registryBytes(images)
  const rows = images.map((image, index) => {
    const { node = '', pod } = image.users[0] ?? {}
    const sizes = [bytesOf(image.layers), downloads[index] ?? 0].map(formatSize)
    return [nameOf(image), ...sizes, node, `${pod?.metadata.namespace}/${pod?.metadata.name}`]
  })
  const obstacles = images.flatMap((image) => {
    const { obstacle, users } = image
    return obstacle
      ? printable(`warning: ${nameOf(image)} on ${users[0]?.node}: ${obstacle.detail} [${obstacle.code}]`)
      : []
  })
  const total = formatSize(downloads.reduce((sum, bytes) => sum + bytes, 0))
  return [
    formatTable(['image', 'missing', 'download', 'node', 'credentials of'], rows),
    `No node has all layers of ${countText(count)}. Temporary pods download ${total} from the registries.`,
    ...(count.otherBuilds.length === 0
      ? []
      : [
          printable(
            `The status does not count startup images and earlier builds of a tag: ${someOf(count.otherBuilds)}.`,
          ),
        ]),
    ...obstacles,
  ].join('\n')
}

/** The lines for the standard output. */
export function repairSummary(
  { repaired, repairedCount, restored, failed, withoutPod }: RepairResult,
  hadPlan: boolean,
): string[] {
  const from = (wanted: MissingLayer['source']) =>
    formatSize(bytesOf(restored.filter(({ source }) => source === wanted)))
  return [
    repaired > 0 &&
      `Repaired ${countText(repairedCount)}, with ${from('registry')} from the registries and ${from('peers')} from peers.`,
    !hadPlan && failed.length === 0 && 'No shared image of a pod lacks a layer.',
    withoutPod.length > 0 &&
      printable(
        `No pod uses these incomplete images now: ${someOf(withoutPod)}. To repair one, start its pod and repeat this command.`,
      ),
  ].filter((line) => line !== false)
}

/** The cause, and the command that restores the layers without a pod. */
export function unrepairedLines(
  { name, failure: { code, detail }, attempt }: UnrepairedImage,
  socket: string | undefined,
): string[] {
  const { node, pod } = attempt?.user ?? {}
  const place = pod ? ` in the namespace ${pod.metadata.namespace} on ${node}` : ''
  const isManual = !['NOT_SHARED', 'NOT_RETAINED', 'NO_SPACE'].includes(code)
  return [
    `starling: cannot repair ${name}${place}: ${detail} [${code}]`,
    ...(isManual
      ? [
          `  to repair it manually, run on ${node ?? 'a node that has it'}: ${fetchCommand(attempt?.image.build ?? name, socket)}`,
        ]
      : []),
  ].map(printable)
}
