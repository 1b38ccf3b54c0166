// The lab of private-guards-lab.ts with pods that retry, clocks that a test can advance, and an air gap.

import assert from 'node:assert/strict'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { elapse } from '../support/elapse.ts'
import { buildImage } from '../support/oci-image.ts'
import type { ClockShift } from '../support/shift-clock.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { type LabNode, registry } from './containerd-lab.ts'
import { secrets } from './login-registry.ts'
import { isPulled, type PodSpec, starlingProxyUser, startGuardsLab } from './private-guards-lab.ts'
import { shows } from './private-steps.ts'

export const publicRules = { scheme: 'Bearer', admits: 'anyone', refusal: 401 } as const
export const outage = { failsAt: 'challenge' } as const
/** A pod without pull secrets, in a namespace that has run no private image. */
export const guest = { namespace: 'guest', secrets: {}, policy: 'Always' } as const

export const buildOf = (seed: string) =>
  buildImage({ seed, layers: [{ sizeBytes: 1000 }], entrypoint: ['/none'] })
export const backOff = () => elapse(10_000, "the kubelet's back-off")

export async function startAdmissionLab(undo: AsyncDisposableStack, release?: ContainerdRelease) {
  const shiftFile = join(undo.use(await tempFolder('clock')).path, 'shift')
  let passedMs = 0
  /** Lets time pass on every node in one jump, after which their wall clocks are wrong by `aheadMs`. */
  async function jump(durationMs: number, aheadMs = 0): Promise<void> {
    passedMs += durationMs
    await writeFile(`${shiftFile}.new`, JSON.stringify({ passedMs, aheadMs } satisfies ClockShift))
    await rename(`${shiftFile}.new`, shiftFile)
  }
  await jump(0)
  const world = await startGuardsLab(undo, {
    release,
    env: {
      NODE_OPTIONS: `--import=${import.meta.resolve('../support/shift-clock.ts')}`,
      CLOCK_SHIFT: shiftFile,
    },
  })
  const { lab, upstream, first, second, host, control } = world
  const nodes = [first, second, host]

  function routeTo(address: string): void {
    for (const user of [starlingProxyUser, ...lab.nodes.map(({ starling }) => starling.name)])
      lab.proxy.redirect(user, address)
  }

  /** Returns the image ID, or `failed`. */
  async function pullOn(...pull: Parameters<typeof world.pull>): Promise<string> {
    const result = await world.pull(...pull)
    return isPulled(result) ? result : 'failed'
  }

  return {
    ...world,
    nodes,
    jump,
    pullOn,
    /** The result of a pull with the valid secret, on the node without Starling. */
    withoutStarling: (name: string) => pullOn(control, name, secrets.valid),
    /** Starts a pod that stays, and returns its image ID. */
    deploy: (node: LabNode, name: string, spec: PodSpec) =>
      undo.use(world.schedule(node, name, spec)).attempt(),
    /** The result of a new pod's first attempt. The pod is deleted afterwards. */
    async firstAttempt(node: LabNode, name: string, spec: PodSpec): Promise<string> {
      using pod = world.schedule(node, name, spec)
      return await pod.attempt()
    },
    /** Like `firstAttempt`, but the pod may retry once. */
    async withRetry(node: LabNode, name: string, spec: PodSpec): Promise<string> {
      using pod = world.schedule(node, name, spec)
      const result = await pod.attempt()
      return isPulled(result) ? result : await backOff().then(pod.attempt)
    },
    /** A public image that the first node has pulled, and that every node knows to be public. */
    async holdPublic(repository: string) {
      const image = await world.push(repository, publicRules)
      assert.equal(await pullOn(first, image.name), image.config.digest)
      for (const node of nodes) await shows(node, image.name, 'public')
      return image
    },
    /** Pushes a further build, and returns its name and its ID. */
    async pushBuild(repository: string, tag: string) {
      const image = await buildOf(`the next build of ${repository}:${tag}`)
      upstream.push(repository, image, tag)
      return { ...image, name: `${registry}/${repository}:${tag}` }
    },
    /** Restarts a node's Starling, optionally as another program. */
    async restart({ starling }: LabNode, bin = starling.bin): Promise<void> {
      await starling.stop()
      starling.bin = bin
      await starling.start()
      await lab.cluster.waitWhole()
    },
    /** Ends every outage and rate limit. One failing repository would pause the daily checks of the others for minutes. */
    endFaults(): void {
      for (const [repository, { failsAt, limits, limitsTokens, ...rules }] of upstream.rules)
        upstream.rules.set(repository, rules)
    },
    /** No connection reaches the registry, until the result is disposed. */
    airGap(): Disposable {
      routeTo(upstream.host.replace(/\d+$/, '9'))
      return { [Symbol.dispose]: () => routeTo(upstream.host) }
    },
  }
}

export type AdmissionLab = Awaited<ReturnType<typeof startAdmissionLab>>
