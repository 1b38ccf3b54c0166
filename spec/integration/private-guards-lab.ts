// Two Kubernetes nodes, a standalone host, and a containerd without Starling, in front of one scripted registry.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { type LabNode, registry } from './containerd-lab.ts'
import { startKeepLab, waiting, waitKept } from './keep-lab.ts'
import { type RepositoryRules, secrets, startLoginRegistry } from './login-registry.ts'
import { startKubelets, startPodApis } from './prefetch-lab.ts'
import { shows } from './private-steps.ts'

/** No request reaches this registry. */
export const goneRegistry = 'gone.test'
/** A further one, under which only retagged images exist. */
export const localRegistry = 'local.test'
/** Containerd itself cancels a pull after five minutes without progress. */
const pullTimeoutMs = 360_000
export const starlingProxyUser = 'starling'
export const privateRules = { scheme: 'Bearer', admits: 'valid', refusal: 401 } as const
export const shop = { namespace: 'shop' }
export const revoked = { ...shop, secrets: { pull: secrets.expired } }

export interface PodSpec {
  readonly namespace: string
  /** The kubelet tries each in turn. A secret's name stays the same when its content changes. An undefined one does not exist. */
  readonly secrets?: Readonly<Record<string, PullSecret | undefined>>
  readonly policy?: 'Always' | 'IfNotPresent'
}

interface GuardsOptions {
  /** Further variables for every node. */
  readonly env?: Readonly<Record<string, string>>
  /** Default: the newest containerd. */
  readonly release?: ContainerdRelease | undefined
}

export async function startGuardsLab(undo: AsyncDisposableStack, { env, release }: GuardsOptions = {}) {
  const { apis, options } = await startPodApis(undo, 2)
  const network = options.network as NonNullable<typeof options.network>
  const isPod = (index: number) => index < apis.length
  const lab = await startKeepLab(undo, {
    ...options,
    nodes: 4,
    releaseOf: () => release,
    starlingProxyUser,
    mirrors: [registry, goneRegistry, localRegistry],
    network: {
      ...network,
      commandFor: (index, file, args) =>
        isPod(index) ? network.commandFor(index, file, args) : [file, ...args],
    },
    envOf: (index) => ({ ...env, ...(isPod(index) && options.envOf?.(index)) }),
    configure: (config, { index }) => ({
      ...config,
      ...managedHosts,
      ...(isPod(index) && { ...installedSettings, public: { duringOutage: 'namespaces' } }),
    }),
  })
  const [first, second, host, control] = lab.nodes as [LabNode, LabNode, LabNode, LabNode]
  await control.starling.stop()
  await rm(join(control.starling.dir, 'certs.d'), { recursive: true, force: true })
  const { dir } = lab.cluster
  const tls = { certFile: join(dir, 'tls.crt'), keyFile: join(dir, 'tls.key') }
  const upstream = undo.use(await startLoginRegistry(tls, lab.upstream.host.replace(/:\d+$/, '')))
  for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, upstream.host)
  lab.proxy.redirect(starlingProxyUser, upstream.host)
  for (const name of [goneRegistry, localRegistry])
    lab.proxy.pin(`${name}:443`, upstream.host.replace(/\d+$/, '9'))
  const { startContainer, deletePods } = await startKubelets(undo, { ...lab, nodes: [first, second] }, apis)
  let pods = 0

  /** Returns the image ID, or the error. */
  async function pull({ containerd }: LabNode, name: string, secret?: PullSecret): Promise<string> {
    using cri = openCri(containerd.socket, pullTimeoutMs)
    return await cri.pull(name, secret).catch(({ details }) => String(details))
  }

  /** Creates a pod, whose status follows its pulls as it would with a kubelet. */
  function schedule(
    node: LabNode,
    image: string,
    { namespace, secrets: own = { pull: secrets.valid }, policy }: PodSpec,
  ) {
    const [name, index] = [`pod-${++pods}`, lab.nodes.indexOf(node)]
    const pod = {
      metadata: { namespace, name, uid: name, creationTimestamp: new Date().toISOString() },
      spec: {
        containers: [{ name: 'main', image, imagePullPolicy: policy }],
        imagePullSecrets: Object.keys(own).map((secret) => ({ name: secret })),
      },
      status: { phase: 'Pending' } as object,
    }
    const report = (phase: string, state: object) => {
      pod.status = { phase, containerStatuses: [{ name: 'main', state }] }
    }
    apis[index]?.pods.set(name, pod as never)
    const run = async () => {
      await startContainer(index, { namespace, name }, image)
      report('Running', { running: {} })
    }
    /** Returns the ID of the image with which the pod has started, or `failed`. */
    async function attempt(): Promise<string> {
      const errors = []
      const logins = Object.values(own).filter((secret) => secret !== undefined)
      for (const secret of logins.length > 0 ? logins : [undefined]) {
        const result = await pull(node, image, secret)
        if (isPulled(result)) return run().then(() => result)
        errors.push(result)
      }
      report('Pending', { waiting: { reason: 'ErrImagePull', message: errors.join(', ') } })
      return 'failed'
    }
    return {
      run,
      attempt,
      status: () => JSON.stringify(pod.status),
      /** Returns whether the pod has started. */
      start: async () => isPulled(await attempt()),
      [Symbol.dispose]: () => void apis[index]?.pods.delete(name),
    }
  }

  async function push(repository: string, rules: RepositoryRules = privateRules, given?: PlatformImage) {
    const image =
      given ?? (await buildImage({ seed: repository, layers: [{ sizeBytes: 1000 }], entrypoint: ['/none'] }))
    upstream.rules.set(repository, rules)
    upstream.push(repository, image)
    const set = (changes: Partial<RepositoryRules>) =>
      upstream.rules.set(repository, { ...rules, ...changes })
    return { ...image, repository, name: `${registry}/${repository}:1`, set }
  }

  return {
    lab,
    upstream,
    first,
    second,
    host,
    control,
    pull,
    schedule,
    deletePods,
    push,
    /** A private image that `shop` runs on the first node, and of which both Kubernetes nodes have the record. */
    async runInShop(repository: string, rules?: RepositoryRules) {
      const image = await push(repository, rules)
      assert.ok(await undo.use(schedule(first, image.name, shop)).start())
      await waitKept(second.starling, image, 2)
      await shows(second, image.name, 'namespaces')
      return image
    },
    /** Whether a new pod starts at its first attempt. It is deleted afterwards. */
    async starts(node: LabNode, image: string, spec: PodSpec): Promise<boolean> {
      using pod = schedule(node, image, spec)
      return await pod.start()
    },
    explain: ({ starling }: LabNode, name: string) => starling.ops<ExplainView>(`explain/${name}`),
    until: <T>(what: string, check: () => Promise<T>) =>
      eventually(check, { ...waiting, timeoutMs: 60_000, what }),
  }
}

export const isPulled = (result: string) => result.startsWith('sha256:')
export type GuardsLab = Awaited<ReturnType<typeof startGuardsLab>>
