import { setTimeout as delay } from 'node:timers/promises'
import { type Lab, registry } from '../../integration/containerd-lab.ts'
import { kubeletPull } from '../../integration/cri-rollout.ts'
import { sentByUpstream } from '../../integration/flights-lab.ts'
import { type RealisticImage, realisticImage } from '../../support/realistic-image.ts'
import type { BenchmarkOptions, Table } from '../benchmark.ts'
import { fastLinks, mib, withLab } from '../support/bench-lab.ts'
import { builds } from '../support/builds.ts'
import { median, round } from '../support/statistics.ts'
import { mirrorCpuSeconds, settleMs } from './round.ts'
import { maxRolloutCopies } from './workloads.ts'

const nodes = 5
const rates = { ...fastLinks, upstreamMbit: 40 }
/** The download size of each image's first version, 105 MiB in total. */
const sizesMib = [24, 18, 14, 10, 8, 7, 6, 5, 4, 4, 3, 2]
/** An update replaces the top two of an image's eight layers, which hold this share of its bytes. */
const updatedShare = 0.25

export const steps = ['Deployment', 'Update'] as const
type Step = (typeof steps)[number]

/** A kubelet pulls one image at a time, unless `serializeImagePulls` is false. */
export type Order = 'concurrent' | 'serial'

export interface Service {
  readonly repository: string
  readonly nodeIndexes: readonly number[]
  readonly versions: Readonly<Record<Step, RealisticImage>>
}

interface Result {
  readonly build: string
  readonly step: Step
  readonly seconds: number
  readonly longestPullSeconds: number
  readonly cpuSeconds: number
  readonly registryCopies: number
}

/** Twelve services, each on two or three nodes, which makes 30 pulls. */
export function buildServices(bytesPerUnit = mib): Promise<Service[]> {
  return Promise.all(
    sizesMib.map(async (size, index) => {
      const repository = `shop/service-${index}`
      const sizeBytes = size * bytesPerUnit
      const lower = { seed: repository, layerCount: 6, sizeBytes: (1 - updatedShare) * sizeBytes }
      const upper = { base: await realisticImage(lower), layerCount: 8, sizeBytes: updatedShare * sizeBytes }
      const version = (step: Step) => realisticImage({ ...upper, seed: `${repository}/${step}` })
      return {
        repository,
        nodeIndexes: Array.from({ length: 2 + (index % 2) }, (_, replica) => (index + 2 * replica) % nodes),
        versions: { Deployment: await version('Deployment'), Update: await version('Update') },
      }
    }),
  )
}

/** The bytes that the cluster lacks before a step. */
function newBytes({ versions }: Service, step: Step): number {
  const held = step === 'Update' ? versions.Deployment.pulled.map(({ digest }) => digest) : []
  return versions[step].pulled.reduce((sum, { digest, size }) => sum + (held.includes(digest) ? 0 : size), 0)
}

/** Pushes one version of every service, and pulls it through CRI on the service's nodes. */
export async function deploy(lab: Lab, services: readonly Service[], step: Step, order: Order) {
  const pathOf = ({ repository }: Service) => `${repository}:${step.toLowerCase()}`
  for (const service of services) await lab.push(pathOf(service), service.versions[step])
  lab.upstream.forget()
  const cpuBefore = mirrorCpuSeconds(lab)
  const startedMs = performance.now()
  let longestMs = 0
  await Promise.all(
    lab.nodes.map(async (node, index) => {
      const own = services.filter(({ nodeIndexes }) => nodeIndexes.includes(index))
      const pull = async (service: Service) => {
        const pullStartedMs = performance.now()
        await kubeletPull(node, `${registry}/${pathOf(service)}`)
        longestMs = Math.max(longestMs, performance.now() - pullStartedMs)
      }
      if (order === 'concurrent') await Promise.all(own.map(pull))
      else for (const service of own) await pull(service)
    }),
  )
  const seconds = (performance.now() - startedMs) / 1000
  await delay(settleMs)
  return {
    seconds,
    longestPullSeconds: longestMs / 1000,
    cpuSeconds: mirrorCpuSeconds(lab) - cpuBefore,
    registryCopies: sentByUpstream(lab) / services.reduce((sum, one) => sum + newBytes(one, step), 0),
  }
}

/** Twelve private images and their update, on nodes that have just started and whose code is not compiled yet. */
export async function measureDeployment(
  order: Order,
  log: (line: string) => void,
  { quick, rounds = quick ? 1 : 3, registryKind = 'token' }: BenchmarkOptions,
): Promise<Table> {
  const services = await buildServices(quick ? mib / 8 : mib)
  const mirrors = await builds()
  const results: Result[] = []
  for (let index = 0; index < rounds; index++)
    for (const [build, bin] of index % 2 === 0 ? mirrors : mirrors.toReversed())
      await withLab({ nodes, rates, bin, registryKind }, async (lab) => {
        for (const step of steps) {
          const result = { build, step, ...(await deploy(lab, services, step, order)) }
          results.push(result)
          log(JSON.stringify(result))
        }
      })
  const rows = steps.flatMap((step) =>
    mirrors.map(([build]) => {
      const own = results.filter((result) => result.step === step && result.build === build)
      const medians = (['seconds', 'longestPullSeconds', 'cpuSeconds'] as const).map((key) =>
        round(median(own.map((result) => result[key])), 1),
      )
      return [step, build, rounds, ...medians, round(Math.max(...own.map((one) => one.registryCopies)))]
    }),
  )
  return {
    part: `12 private images on 5 new nodes, ${order} pulls, a registry behind 40 Mbit/s`,
    columns: [
      'Step',
      'Mirror',
      'Rounds',
      'Time (s)',
      'Longest pull (s)',
      'CPU of all mirrors (s)',
      'Most registry copies',
    ],
    rows,
    misses: results
      .filter(({ build, registryCopies }) => build === 'Starling' && registryCopies > maxRolloutCopies)
      .map(({ step, registryCopies }) => `${step}, ${order} pulls: ${round(registryCopies)} copies`),
  }
}
