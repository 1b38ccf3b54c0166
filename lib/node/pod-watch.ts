// Keeps a pod able to start again without a registry: its images stay on the node, and a missing program is reported.

import { createHash } from 'node:crypto'
import { addAbortListener } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { PodName } from '../adapters/stores/containerd/pod-pins.ts'
import type { NodeConfig } from '../base/core/config.ts'
import type { StoreChange } from '../base/core/content-store.ts'
import { isDigest } from '../base/core/digest.ts'
import { describeError } from '../base/core/errors.ts'
import type { Logger, Service } from '../base/core/ports.ts'
import { type Problem, problem, problemsOf } from '../base/core/problems.ts'
import { canonicalName } from '../base/core/reference.ts'
import { Poll } from '../base/system/poll.ts'

const programIntervalMs = 5_000
/** A deleted image triggers a check at once. The interval covers moved tags and failed attempts. */
const imageIntervalMs = 60_000
const pullTimeoutMs = 600_000

export interface PodWatch extends Service {
  problems(): Problem[]
  /** The names of the images that a node needs before this pod runs. */
  startupImages(): readonly string[]
  stored(change: StoreChange): void
  /** Runs the checks immediately. */
  look(): Promise<void>
}

export interface PodWatchOptions {
  readonly store: NodeConfig['store']
  /** The variables that the chart sets. Without them, nothing is watched. */
  readonly env: Readonly<Record<string, string | undefined>>
  readonly log: Logger
}

/** The pins outlast a stop, because the kubelet collects an image only while no container uses it. */
export function createPodWatch({ store, env, log }: PodWatchOptions): PodWatch {
  const { STARLING_POD_NAME: name, STARLING_POD_NAMESPACE: namespace } = env
  const { STARLING_PROGRAM_DIR: programDir, STARLING_PROGRAM_DIGEST: programDigest } = env
  const stopped = new AbortController()
  let programProblem: string | undefined
  let imageProblems: Problem[] = []
  let startupImages: readonly string[] = []
  let isRunning = false
  let isQueued = false

  const program =
    programDir && programDigest
      ? new Poll(
          programIntervalMs,
          async () => {
            const isIntact = (await digestOfParts(programDir).catch(() => undefined)) === programDigest
            programProblem = isIntact
              ? undefined
              : `the ConfigMaps starling-program-${programDigest.slice(0, 16)}-* are missing or changed, so a new pod cannot start`
          },
          () => [programDir],
        )
      : undefined

  const images =
    name && namespace && store.type === 'containerd'
      ? new Poll(imageIntervalMs, () =>
          keepImages(store.socket, { name, namespace }).catch((error) =>
            // The store reports an outage of containerd.
            log.debug({ error: describeError(error) }, "cannot pin the images of Starling's pod"),
          ),
        )
      : undefined

  async function keepImages(socket: string, pod: PodName): Promise<void> {
    isQueued = false
    const { ContainerdClient } = await import('../adapters/stores/containerd/client.ts')
    const { pinPodImages, restorePodImage } = await import('../adapters/stores/containerd/pod-pins.ts')
    const { readStartupImages } = await import('../adapters/kubernetes/startup-images.ts')
    if (stopped.signal.aborted) return
    using client = new ContainerdClient(socket)
    using _ = addAbortListener(stopped.signal, () => client.close())
    const pin = async () => {
      const missing = await pinPodImages(client, pod)
      imageProblems = missing.map(missingImageProblem)
      startupImages = (await readStartupImages(client, pod)).names.map(canonicalName)
      return missing
    }
    const pullable = (await pin()).filter((image) => !isDigest(image))
    for (const image of pullable) {
      await restorePodImage(client, image, AbortSignal.timeout(pullTimeoutMs)).then(
        () => log.info({ image }, "pulled an image of Starling's pod again, because it was deleted"),
        (error) =>
          log.debug({ image, error: describeError(error) }, "cannot pull an image of Starling's pod"),
      )
    }
    if (pullable.length > 0) await pin()
  }

  function checkImagesSoon(): void {
    if (!isRunning || isQueued) return
    isQueued = true
    void images?.now()
  }

  return {
    problems: () => [...problemsOf('PROGRAM_MISSING', programProblem), ...imageProblems],
    startupImages: () => startupImages,
    stored({ type }) {
      if (type === 'image-deleted' || type === 'snapshot') checkImagesSoon()
    },
    look: async () => void (await Promise.all([program?.now(), images?.now()])),
    async start() {
      isRunning = true
      await program?.now()
      program?.start()
      images?.start()
      checkImagesSoon()
    },
    async stop() {
      isRunning = false
      stopped.abort()
      await Promise.all([program?.stop(), images?.stop()])
    },
  }
}

function missingImageProblem(image: string): Problem {
  const message = `this node lacks the image ${image}, so Starling cannot restart without its registry`
  return problem('OWN_IMAGE_MISSING', message)
}

/** The digest of the program's ConfigMaps, whose keys are the numbers of its parts. */
async function digestOfParts(dir: string): Promise<string> {
  const count = (await readdir(dir)).filter((file) => /^\d+$/.test(file)).length
  const hash = createHash('sha256')
  for (let index = 0; index < count; index++) hash.update(await readFile(join(dir, String(index))))
  return hash.digest('hex')
}
