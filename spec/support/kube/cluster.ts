import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type NamespaceNetwork, namespaceNetwork } from '../cluster/namespaces.ts'
import { eventually } from '../eventually.ts'
import { tempFolder } from '../temp-folder.ts'
import { makeTestAuthority, makeTestCluster, type TestTrustOptions } from '../test-trust.ts'
import { startUpstreamRegistry, type UpstreamOptions, type UpstreamRegistry } from '../upstream-registry.ts'
import { type ControlPlane, type Pod, startControlPlane } from './control-plane.ts'
import { importImage, sleepingImage } from './images.ts'
import { standardLayout } from './layouts.ts'
import { type KubeMachine, kubeMachine, type Registration } from './machine.ts'
import type { KubePrograms } from './programs.ts'

/** The name of the cluster's registries. They use TLS, and every machine trusts them. */
export const registryName = 'registry.test'

/** Kubernetes with real kubelets: machines in network namespaces, each with its containerd. */
export interface KubeCluster extends AsyncDisposable {
  /** For files of the test; the machines see it, too. */
  readonly dir: string
  readonly control: ControlPlane
  readonly machines: readonly KubeMachine[]
  readonly network: NamespaceNetwork
  /** Boots a spare machine. It becomes a Node when its kubelet is enabled. */
  addMachine(registration: Registration): Promise<KubeMachine>
  /** Ends a machine, and deletes its files. The caller deletes its Node. */
  removeMachine(machine: KubeMachine): Promise<void>
  /** `registry.test` on port 443. */
  readonly registry: UpstreamRegistry
  /** Starts another registry under the same name, such as one that requires credentials. */
  startRegistry(
    options: Pick<UpstreamOptions, 'port' | 'htpasswdFile' | 'storageDir' | 'tls'>,
  ): Promise<UpstreamRegistry>
  /** Issues a certificate for such a registry from the cluster's CA, or replaces the files of the same name. */
  issueCertificate(
    name: string,
    validity?: Pick<TestTrustOptions, 'notBeforeMs' | 'notAfterMs'>,
  ): Promise<NonNullable<UpstreamOptions['tls']>>
}

/** A cluster of any distribution, each of which adds machines in its own way. */
export type RunningCluster = Omit<KubeCluster, 'addMachine' | 'removeMachine'>

export const sandboxImage = 'images.test/sandbox:1'
export const pulledSandboxImage = `${registryName}/sandbox:1`

export interface ClusterOptions {
  /** How often `addMachine` can be called. Default: 2. */
  readonly spareMachines?: number
  /** The machines pull the sandbox image from the registry, instead of having it from the start. */
  readonly pullsSandbox?: boolean
}

/** Creates a cluster's directory, network and registry. The directory has the registries' `ca.crt`, and a `hosts` file with their name. */
export async function startSite(undo: AsyncDisposableStack, machineCount: number) {
  const { path: dir } = undo.use(await tempFolder('kube'))
  const network = undo.use(await namespaceNetwork(machineCount))
  const address = network.hostAddress
  const file = (name: string) => join(dir, name)
  const authority = await makeTestAuthority()
  const issueCertificate: KubeCluster['issueCertificate'] = async (name, validity) => {
    const nodes = [{ name: registryName, addresses: [address] }]
    const { serving } = (await makeTestCluster({ nodes, authority, ...validity })).get(registryName) ?? {}
    await writeFile(file(`${name}.crt`), serving?.certPem ?? '')
    await writeFile(file(`${name}.key`), serving?.keyPem ?? '', { mode: 0o600 })
    return { certFile: file(`${name}.crt`), keyFile: file(`${name}.key`) }
  }
  await writeFile(file('ca.crt'), authority.serverCa.certPem)
  await writeFile(file('hosts'), `${address} ${registryName}\n`)
  const tls = await issueCertificate('registry')
  const startRegistry: KubeCluster['startRegistry'] = async (options) =>
    undo.use(await startUpstreamRegistry({ dir: file(`registry-${options.port}`), address, tls, ...options }))

  const registry = await startRegistry({ port: 443 })
  return { dir, network, registry, startRegistry, issueCertificate }
}

/** Waits until this many Nodes are ready. */
export async function waitForNodes(control: ControlPlane, count: number): Promise<void> {
  const areReady = async () => {
    const nodes = await control.kubectl('get', 'nodes', '--no-headers')
    return nodes.match(/ Ready /g)?.length === count
  }
  await eventually(areReady, { timeoutMs: 60_000, intervalMs: 200, what: 'all machines are ready' })
}

/** Starts the cluster and waits until all machines are ready, which takes 10 s on an idle host. */
export async function startKubernetes(
  programs: KubePrograms,
  count: number,
  layout = standardLayout,
  { spareMachines = 2, pullsSandbox = false }: ClusterOptions = {},
): Promise<KubeCluster> {
  const undo = new AsyncDisposableStack()
  try {
    const site = await startSite(undo, count + spareMachines)
    const { dir, network, registry } = site
    const file = (name: string) => join(dir, name)
    const control = undo.use(
      await startControlPlane(programs, file('control'), network.hostAddress, file('hosts')),
    )
    const sandbox = await sleepingImage('sandbox')
    if (pullsSandbox) await registry.store('sandbox', '1', sandbox)
    const settings = { sandboxImage: pullsSandbox ? pulledSandboxImage : sandboxImage, layout }
    const startMachine = async (index: number, registration: Registration) => {
      const name = `node-${index + 1}`
      const { kubelet } = programs
      const { kubeconfig } = control
      const place = { name, dir: file(name), network, index, kubelet, kubeconfig, ...settings }
      const machine = undo.use(await kubeMachine({ ...place, ...registration, caFile: file('ca.crt') }))
      await machine.boot()
      if (!pullsSandbox) await importImage([machine], sandboxImage, sandbox)
      return machine
    }
    const machines = await Promise.all(
      Array.from({ length: count }, (_, index) => startMachine(index, { zone: 'a' })),
    )
    for (const machine of machines) await machine.enableKubelet()
    await waitForNodes(control, count)
    let nextIndex = count
    return {
      ...site,
      control,
      machines,
      async addMachine(registration) {
        const machine = await startMachine(nextIndex++, registration)
        machines.push(machine)
        return machine
      },
      async removeMachine(machine) {
        machines.splice(machines.indexOf(machine), 1)
        await machine.halt()
        await rm(file(machine.name), { recursive: true, force: true })
      },
      [Symbol.asyncDispose]: () => undo.disposeAsync(),
    }
  } catch (error) {
    await undo.disposeAsync()
    throw error
  }
}

export interface PodOptions {
  readonly image: string
  readonly on: KubeMachine
  /** More of its `spec`, such as `imagePullSecrets`. */
  readonly spec?: Readonly<Record<string, unknown>>
}

async function createPod({ control }: RunningCluster, name: string, options: PodOptions): Promise<void> {
  const spec = {
    nodeName: options.on.name,
    hostNetwork: true,
    terminationGracePeriodSeconds: 0,
    containers: [{ name: 'app', image: options.image }],
    ...options.spec,
  }
  await control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec }))
}

/** Creates a pod whose image pull must be denied, waits for the pull error, and deletes the pod. */
export async function refusePod(cluster: RunningCluster, name: string, options: PodOptions): Promise<void> {
  await createPod(cluster, name, options)
  const { kubectl, get } = cluster.control
  const isRefused = async () => {
    const { status } = await get<Pod>(`namespaces/default/pods/${name}`)
    if (status.phase === 'Running') return 'it runs'
    return /ErrImagePull|ImagePullBackOff/.test(status.containerStatuses?.[0]?.state.waiting?.reason ?? '')
  }
  const found = await eventually(isRefused, {
    timeoutMs: 60_000,
    intervalMs: 100,
    what: `${name} gets no image`,
  })
  if (found !== true) throw new Error(`pod ${name} got its image`)
  await kubectl('delete', 'pod', name, '--force')
}

/** Creates a pod in the host network and waits until it runs. @throws Error with the pod's events */
export async function runPod(cluster: RunningCluster, name: string, options: PodOptions): Promise<void> {
  await createPod(cluster, name, options)
  const { control } = cluster
  const phase = async () => (await control.get<Pod>(`namespaces/default/pods/${name}`)).status.phase
  try {
    const waiting = { timeoutMs: 60_000, intervalMs: 100, what: `pod ${name} runs` }
    await eventually(async () => (await phase()) === 'Running', waiting)
  } catch (cause) {
    const events = await control.kubectl('get', 'events', '--field-selector', `involvedObject.name=${name}`)
    throw new Error(events, { cause })
  }
}
