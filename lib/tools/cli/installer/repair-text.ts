import { bytesOf, fetchCommand, type MissingLayer } from '../../../base/core/repair.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { formatSize } from '../../../base/core/units.ts'
import { nameOf } from '../../cluster-installer/repair/plan/pod-images.ts'
import { type IncompleteImage, registryBytes } from '../../cluster-installer/repair/plan/queue.ts'
import type { RepairResult, UnrepairedImage } from '../../cluster-installer/repair/repair.ts'
import { formatTable, printable } from '../output.ts'

const counted = (count: number, noun: string) => `${count} ${noun}${count === 1 ? '' : 's'}`

export function repairPlanText(images: readonly IncompleteImage[]): string {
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
    `No node has all layers of ${counted(images.length, 'image')}. Temporary pods download ${total} from the registries.`,
    ...obstacles,
  ].join('\n')
}

/** The lines for the standard output. */
export function repairSummary(
  { repaired, restored, failed, withoutPod }: RepairResult,
  hadPlan: boolean,
): string[] {
  const from = (wanted: MissingLayer['source']) =>
    formatSize(bytesOf(restored.filter(({ source }) => source === wanted)))
  return [
    repaired > 0 &&
      `Repaired ${counted(repaired, 'image')}, with ${from('registry')} from the registries and ${from('peers')} from peers.`,
    !hadPlan && failed.length === 0 && 'No shared image of a pod lacks a layer.',
    withoutPod.length > 0 &&
      printable(
        `No pod uses these incomplete images now: ${someOf(withoutPod)}. To repair one, start its pod and repeat this command.`,
      ),
  ].filter((line) => line !== false)
}

/** The cause, and the command that restores the layers without a pod. */
export function unrepairedLines({ name, failure: { code, detail }, attempt }: UnrepairedImage): string[] {
  const { node, pod } = attempt?.user ?? {}
  const place = pod ? ` in the namespace ${pod.metadata.namespace} on ${node}` : ''
  const isManual = !['NOT_SHARED', 'NOT_RETAINED', 'NO_SPACE'].includes(code)
  return [
    `starling: cannot repair ${name}${place}: ${detail} [${code}]`,
    ...(isManual
      ? [
          `  to repair it manually, run on ${node ?? 'a node that has it'}: ${fetchCommand(attempt?.image.build ?? name)}`,
        ]
      : []),
  ].map(printable)
}
