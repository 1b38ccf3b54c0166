import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Lab, type LabNode, registry, waitHolders } from '../../integration/containerd-lab.ts'
import { kubeletPull } from '../../integration/cri-rollout.ts'
import { sentByUpstream } from '../../integration/flights-lab.ts'
import { openCri } from '../../support/cri/client.ts'
import { type RealisticImageSpec, realisticImage } from '../../support/realistic-image.ts'
import { cpuSeconds } from '../support/process-usage.ts'
import type { Workload } from './workloads.ts'

/** A node announces an image after its pull has ended, and that work belongs to the pull's CPU time. */
export const settleMs = 1000

export interface Pushed {
  readonly name: string
  readonly sizeBytes: number
}

export interface Round {
  /** Until the last node had unpacked the image. */
  readonly seconds: number
  readonly registryCopies: number
  /** Of all mirrors together. */
  readonly cpuSeconds: number
}

/** Pushes a new image, and pulls it to the holder if the workload has one. */
export async function prepareImage(lab: Lab, spec: RealisticImageSpec, hasHolder = false): Promise<Pushed> {
  const image = await realisticImage(spec)
  const name = `${registry}/bench/app:${spec.seed}`
  await lab.push(`bench/app:${spec.seed}`, image)
  if (hasHolder) {
    await kubeletPull(lab.node(0), name)
    await waitHolders(lab.node(1).starling, name, [lab.node(0).starling.name])
  }
  return { name, sizeBytes: image.pulledBytes }
}

export function mirrorCpuSeconds(lab: Lab): number {
  return lab.nodes.reduce(
    (sum, { starling }) => sum + (starling.running ? cpuSeconds(starling.pid ?? 0) : 0),
    0,
  )
}

/** Pulls through CRI on the last nodes concurrently, and removes the image from them again. */
export async function runRound(
  lab: Lab,
  { pullers, settleMs = 0 }: Pick<Workload, 'pullers'> & { readonly settleMs?: number },
  { name, sizeBytes }: Pushed,
): Promise<Round> {
  const nodes = lab.nodes.slice(-pullers)
  lab.upstream.forget()
  const cpuBefore = mirrorCpuSeconds(lab)
  const startedMs = performance.now()
  await Promise.all(nodes.map((node) => kubeletPull(node, name)))
  const seconds = (performance.now() - startedMs) / 1000
  await delay(settleMs)
  const cpu = mirrorCpuSeconds(lab) - cpuBefore
  await Promise.all(nodes.map((node) => removeImage(node, name)))
  return { seconds, cpuSeconds: cpu, registryCopies: sentByUpstream(lab) / sizeBytes }
}

async function removeImage({ containerd }: LabNode, name: string): Promise<void> {
  using cri = openCri(containerd.socket)
  await cri.removeImage(name)
}

/** From now on, containerd pulls directly from the registry. */
export async function removeMirrors(lab: Lab): Promise<void> {
  await Promise.all(
    lab.nodes.map(async ({ starling }) => {
      await starling.stop()
      await rm(join(starling.dir, 'certs.d'), { recursive: true })
    }),
  )
}
