// Two real kubelets with Starling's defaults and a boot entry, beside a registry that can limit the rate.

import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { registryName, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, sleepingImage } from '../support/kube/images.ts'
import { standardLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import type { KubePrograms } from '../support/kube/programs.ts'
import { openWorkstation } from '../support/kube/workstation.ts'
import { type RepositoryRules, secrets, startLoginRegistry } from './login-registry.ts'

export const port = 5446
export const host = `${registryName}:${port}`
const waiting = { timeoutMs: 180_000, intervalMs: 100 }

export type Limit = Pick<RepositoryRules, 'limits' | 'limitsTokens' | 'failsAt'>

export interface LabPod {
  readonly on: KubeMachine
  /** The last one is that of the container, and the others are those of init containers. */
  readonly repositories: readonly string[]
  readonly namespace?: string
  readonly pullSecrets?: readonly string[]
  /** Further fields of the container, or another pull policy than `Always`. */
  readonly container?: object
  /** The init containers never end. */
  readonly isStuck?: boolean
  /** Its liveness probe fails after this time. */
  readonly livesForS?: number
}

/** @param values the installer's arguments, in place of those for the boot entry */
export async function openRateLimitLab(
  programs: KubePrograms,
  binDir: string | undefined,
  values = '--set bootEntry=true',
) {
  await using undo = new AsyncDisposableStack()
  const cluster = undo.use(await startKubernetes(programs, 2, { ...standardLayout, binDir }))
  const { control } = cluster
  const shell = await openWorkstation(cluster, programs)
  const address = cluster.registry.host.replace(/:\d+$/, '')
  const registry = undo.use(await startLoginRegistry(await cluster.issueCertificate('login'), address, port))
  /** The default tag is `1`. */
  const imageOf = (name: string) => `${host}/${name.includes(':') ? name : `${name}:1`}`
  const apply = (...objects: readonly object[]) =>
    control.apply(
      objects.map((object) => JSON.stringify({ apiVersion: 'v1', ...object })).join('\n'),
      '--server-side',
    )
  const trustRegistry = (node: KubeMachine) =>
    node.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
  let podCount = 0

  /** Repositories below `private/` admit only the valid secret. */
  async function push(name: string, seed = ''): Promise<string> {
    const [repository = '', tag] = name.split(':')
    const image = await (name === 'node' ? nodeImage() : sleepingImage(name + seed))
    const admits = repository.startsWith('private/') ? 'valid' : 'anyone'
    registry.rules.set(repository, {
      scheme: 'Bearer',
      refusal: 401,
      admits,
      ...registry.rules.get(repository),
    })
    registry.push(repository, image, tag)
    return image.root.digest
  }

  async function create({
    on,
    repositories,
    namespace = 'default',
    pullSecrets = [],
    container: fields,
    isStuck,
    livesForS,
  }: LabPod) {
    const name = `pod-${podCount++}`
    const containers = repositories.map((repository, index) => ({
      name: `c${index}`,
      image: imageOf(repository),
      imagePullPolicy: 'Always',
    }))
    const livenessProbe = livesForS && {
      tcpSocket: { port: 9 },
      initialDelaySeconds: livesForS,
      periodSeconds: 1,
      failureThreshold: 1,
    }
    const spec = {
      nodeName: on.name,
      hostNetwork: true,
      automountServiceAccountToken: false,
      terminationGracePeriodSeconds: 0,
      imagePullSecrets: pullSecrets.map((secret) => ({ name: secret })),
      initContainers: containers
        .slice(0, -1)
        .map((one) => ({ ...one, command: ['/sleep', isStuck ? '3600' : '0'] })),
      containers: containers.slice(-1).map((one) => ({ ...one, livenessProbe, ...fields })),
    }
    await apply({ kind: 'Pod', metadata: { name, namespace }, spec })
    const startedMs = performance.now()
    const path = `namespaces/${namespace}`
    async function container() {
      const { status } = await control.get<{
        status: {
          containerStatuses?: {
            imageID: string
            restartCount: number
            state: { waiting?: { reason: string } }
          }[]
        }
      }>(`${path}/pods/${name}`)
      return status.containerStatuses?.[0]
    }
    return {
      elapsedS: () => (performance.now() - startedMs) / 1000,
      async build(): Promise<string | undefined> {
        return (await container())?.imageID.replace(/.*@/, '') || undefined
      },
      async waitingReason(): Promise<string | undefined> {
        return (await container())?.state.waiting?.reason
      },
      async restarts(): Promise<number> {
        return (await container())?.restartCount ?? 0
      },
      async backOffs(): Promise<number> {
        const { items } = await control.get<{ items: { message: string; count: number }[] }>(
          `${path}/events?fieldSelector=involvedObject.name=${name},reason=Failed`,
        )
        const failed = items.filter(({ message }) => message.startsWith('Failed to pull'))
        return failed.reduce((sum, { count }) => sum + count, 0)
      },
      remove: () => control.kubectl('delete', 'pod', '-n', namespace, name, '--force'),
    }
  }

  for (const node of cluster.machines) await trustRegistry(node)
  await push('node')
  await shell(`kubectl starling install --yes ${values} --node-image ${imageOf('node')}`)
  const owned = undo.move()

  return {
    cluster,
    registry,
    shell,
    imageOf,
    push,
    create,
    /** Sets the limit of all repositories. */
    limit(limit: Limit = {}): void {
      for (const [repository, { limits, limitsTokens, failsAt, ...rules }] of registry.rules)
        registry.rules.set(repository, { ...rules, ...limit })
    },
    /** Creates a namespace with each secret, or replaces the login in one of them. */
    async provide(namespace: string, logins: Record<string, object> = secrets): Promise<void> {
      await apply(
        { kind: 'Namespace', metadata: { name: namespace } },
        { kind: 'ServiceAccount', metadata: { name: 'default', namespace } },
        ...Object.entries(logins).map(([name, login]) => ({
          kind: 'Secret',
          metadata: { name, namespace },
          type: 'kubernetes.io/dockerconfigjson',
          stringData: { '.dockerconfigjson': JSON.stringify({ auths: { [host]: login } }) },
        })),
      )
    },
    /** Resolves to the build that a new pod runs, the number of its failed pulls, and the time until its start. */
    async run(options: LabPod) {
      const pod = await create(options)
      const build = await eventually(pod.build, {
        ...waiting,
        what: `a pod of ${options.repositories} starts`,
      })
      const seconds = pod.elapsedS()
      return { build, seconds, backOffs: await pod.backOffs(), remove: pod.remove }
    },
    /** Waits until a node knows that these builds can start without their registry. */
    async untilHeld(node: KubeMachine, builds: readonly string[]): Promise<void> {
      await eventually(
        async () => {
          const images: ImageView[] = JSON.parse(
            await shell(`kubectl starling images --node ${node.name} --output json`),
          )
          const reasonOf = (build: string) =>
            images.find(({ digest }) => digest === build)?.withoutRegistry?.reason
          return builds.every((build) => /^(public|namespaces)/.test(reasonOf(build) ?? ''))
        },
        { ...waiting, intervalMs: 3000 },
      )
    },
    /** Adds a node that has neither Starling nor its image, but this output of `boot-config`. */
    async addNode(bootConfig: string, zone = 'a'): Promise<KubeMachine> {
      const node = await cluster.addMachine({ zone })
      await trustRegistry(node)
      const { code, stderr } = await node.run('sh', [], bootConfig)
      if (code !== 0) throw new Error(stderr)
      await node.restart('containerd')
      await node.enableKubelet()
      await eventually(() => control.get(`nodes/${node.name}`), waiting)
      return node
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  }
}

export type RateLimitLab = Awaited<ReturnType<typeof openRateLimitLab>>
