import './host-paths.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import http, { type IncomingMessage } from 'node:http'
import https, { type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { mock } from 'node:test'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { imageLabels } from '../../../lib/base/core/image-labels.ts'
import type { NodeView } from '../../../lib/base/core/ops-view.ts'
import type { RunningNode } from '../../../lib/node/node-types.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { type SmallContainerd, startSmallContainerd } from '../../support/small-containerd.ts'
import { runInProcess } from '../../tools/guards/scene.ts'
import type { ApiServer } from './api-server.ts'
import type { PushedImage, Registry } from './registry.ts'

const { readConfig, startNode } = await import('../../../lib/index.ts')
const { createPodClient } = await import('../../../lib/adapters/kubernetes/node-api.ts')
const { podLister } = await import('../../../lib/adapters/kubernetes/pods.ts')
const { namespaceReader } = await import('../../../lib/adapters/kubernetes/namespaces.ts')

const { Mirror } = await import('../../../lib/node/mirror.ts')

/** A node does not report when a reload has taken effect, and a test of an absent effect must not look earlier. */
const reconciliations = mock.method(Mirror.prototype, 'reconcile').mock

/** Values of config.yaml by their paths, such as `keepUsed.enabled`. Undefined removes a key. */
export type Settings = Readonly<Record<string, unknown>>

export const ports = { registry: 6443, p2p: 5001, supervisor: 9345, other: 7000 }
export const waits = { timeoutMs: 100_000 }

export interface NodePlace {
  readonly name: string
  readonly dir: string
  readonly address: string
  readonly role: 'agent' | 'server'
  readonly registry: Registry
  readonly api: ApiServer
  readonly settings: Settings
}

function documentOf(settings: Settings): object {
  const document = {}
  for (const [path, value] of Object.entries(settings).filter(([, value]) => value !== undefined)) {
    const keys = path.split('.')
    const parent = keys.slice(0, -1).reduce((section: Record<string, object>, key) => {
      section[key] = { ...section[key] }
      return section[key]
    }, document)
    Object.assign(parent, { [keys.at(-1) ?? '']: value })
  }
  return document
}

async function runStarling(args: readonly string[]) {
  return runInProcess((await import('../../../lib/tools/cli/main.ts')).main, args)
}

/** The output of a command that must succeed. */
export async function starling(...args: readonly string[]): Promise<string> {
  const { code, output } = await runStarling(args)
  assert.equal(code, 0, output)
  return output
}

let pods = 0

/** A machine with a small containerd, on which Starling runs in this process. Tests reach it only as an operator or a kubelet would. */
export class TestNode {
  readonly name: string
  readonly address: string
  readonly configFile: string
  readonly containerd: SmallContainerd
  readonly log = recordingLog()
  /** False makes it start without the permission to list pods. */
  listsPods = true
  readonly #place: NodePlace
  #running: RunningNode | undefined
  #config: NodeConfig | undefined

  static async create(place: NodePlace): Promise<TestNode> {
    await mkdir(place.dir)
    await writeFile(join(place.dir, 'registries.yaml'), `mirrors: {${place.registry.host}: {}}`)
    await writeFile(join(place.dir, 'none.yaml'), 'mirrors: {}')
    const node = new TestNode(place, await startSmallContainerd(place.dir))
    await Promise.all([node.write({}), node.writeOperatorFile(), node.writeOperatorFile('other.d')])
    return node
  }

  private constructor(place: NodePlace, containerd: SmallContainerd) {
    this.#place = place
    this.name = place.name
    this.address = place.address
    this.configFile = this.at('config.yaml')
    this.containerd = containerd
  }

  at(...path: readonly string[]): string {
    return join(this.#place.dir, ...path)
  }

  get running(): RunningNode {
    assert.ok(this.#running, `${this.name} is stopped`)
    return this.#running
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  get view(): NodeView {
    return this.running.view
  }

  /** Writes config.yaml with these changes to the node's first settings. `$ADDRESS` and `$DIR` in a value stand for its own. */
  async write(changes: Settings, heading = ''): Promise<void> {
    const document = documentOf({
      'node.name': this.name,
      dataDir: '$DIR/data',
      certsDir: '$DIR/certs.d',
      manageHosts: true,
      registries: '$DIR/registries.yaml',
      'registry.listen': `$ADDRESS:${ports.registry}`,
      'registry.workers': 1,
      'p2p.listen': `$ADDRESS:${ports.p2p}`,
      'store.socket': this.containerd.socket,
      'ops.socket': '$DIR/ops.sock',
      shutdownGrace: '0s',
      // The outcome must not depend on how busy this machine is, or how full its disk is.
      'registry.stallTimeout': '1m',
      flightPatience: '20s',
      'keepUsed.evictionPercent': 99,
      ...this.#place.settings,
      ...changes,
    })
    const text = JSON.stringify(document).replaceAll('$ADDRESS', this.address).replaceAll('$DIR', this.at())
    await writeFile(`${this.configFile}.new`, heading + text, { mode: 0o600 })
    await rename(`${this.configFile}.new`, this.configFile)
  }

  /** Throws if a test has written an invalid file, which a running node would only report. */
  async #readConfig(): Promise<NodeConfig> {
    this.#config = await readConfig(this.configFile, this.#place.role)
    return this.#config
  }

  /** Starts with the current config.yaml, as `starling agent --list-pods` would. */
  async start(): Promise<void> {
    const { configFile, name, log } = this
    const { role } = this.#place
    const { signal } = new AbortController()
    const send = this.listsPods ? createPodClient(process.env) : undefined
    const api = send && {
      listPods: podLister(send, name, signal),
      readNamespace: namespaceReader(send, signal),
    }
    this.#running = await startNode(await this.#readConfig(), log, { configFile, role, ...api })
    await this.#running.whenReady({ signal: AbortSignal.timeout(waits.timeoutMs) })
  }

  async stop(): Promise<void> {
    await this.#running?.stop()
    this.#running = undefined
  }

  async restart(changes: Settings): Promise<void> {
    await this.stop()
    await this.write(changes)
    await this.start()
  }

  async reload(changes: Settings, heading?: string): Promise<void> {
    await this.write(changes, heading)
    await this.#readConfig()
    await this.running.reload()
    await Promise.all(reconciliations.calls.map(({ result }) => result))
  }

  /** The codes in its status. */
  problems(): string[] {
    return (this.view.status().problemDetails ?? []).map(({ code }) => code)
  }

  /** The sum of the series whose lines begin with this text. */
  async metric(prefix: string): Promise<number> {
    const lines = (await this.view.metrics()).split('\n').filter((line) => line.startsWith(prefix))
    return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0)
  }

  /** Runs a command of `starling` against this node. */
  cli(...args: readonly string[]) {
    return runStarling([...args, `--config=${this.configFile}`])
  }

  /** The same for a command that must succeed. Returns its output. */
  run(...args: readonly string[]): Promise<string> {
    return starling(...args, `--config=${this.configFile}`)
  }

  /** Writes the hosts.toml of a node without Starling. */
  async writeOperatorFile(certsDir = 'certs.d'): Promise<void> {
    const { host, url } = this.#place.registry
    await mkdir(this.at(certsDir, host), { recursive: true })
    await writeFile(this.at(certsDir, host, 'hosts.toml'), `server = "${url}"\n`)
  }

  hostsToml(certsDir = 'certs.d'): Promise<string> {
    return readFile(this.at(certsDir, this.#place.registry.host, 'hosts.toml'), 'utf8')
  }

  /** Whether hosts.toml sends pulls to this node's mirror. */
  async usesMirror(certsDir?: string): Promise<boolean> {
    return (await this.hostsToml(certsDir)).includes(`//${this.address}:`)
  }

  /** Sends a request with this node's client certificate. Resolves with the response's headers. */
  async request(url: string, options: RequestOptions = {}): Promise<IncomingMessage> {
    const { trust } = this.#config ?? (await this.#readConfig())
    const [ca, cert, key] = await Promise.all(
      [trust.serverCa, trust.clientCert, trust.clientKey].map((file) => readFile(file)),
    )
    const outgoing = (url.startsWith('https:') ? https : http).get(url, {
      ca,
      cert,
      key,
      agent: false,
      ...options,
    })
    const [response] = await once(outgoing, 'response')
    return response.on('error', () => {})
  }

  /** The status of a GET, or the code of its error. */
  statusOf(url: string, options?: RequestOptions): Promise<number | string | undefined> {
    return this.request(url, options).then(
      (response) => response.destroy().statusCode,
      ({ code }) => code,
    )
  }

  /** The URL of an image's last layer at this node's mirror. */
  layerUrl({ repository, layer }: PushedImage): string {
    return `https://${this.address}:${ports.registry}/v2/${repository}/blobs/${layer}?ns=${this.#place.registry.host}`
  }

  /** Makes containerd pull an image, and returns the source of its last layer. */
  async pull(image: PushedImage, credentials?: string): Promise<'peers' | 'registry' | 'failed'> {
    const { registry } = this.#place
    const before = registry.downloadsOf(image.layer)
    return this.containerd.pull(image.name, { credentials }).then(
      () => (registry.downloadsOf(image.layer) > before ? 'registry' : 'peers'),
      () => 'failed',
    )
  }

  /** Whether containerd has the image's last layer. */
  holds({ layer }: PushedImage, namespace = 'k8s.io'): boolean {
    return this.containerd.store.namespaces.get(namespace)?.contents.has(layer) === true
  }

  /** Whether containerd has pinned an image against the kubelet's garbage collection. */
  hasPinned({ root }: Pick<PushedImage, 'root'>): boolean {
    const images = [...this.containerd.store.in('k8s.io').images.values()]
    return images.some(
      ({ target, labels }) => target?.digest === root.digest && labels[imageLabels.pinned] === 'pinned',
    )
  }

  /** Schedules a pod here. It waits for its image until `start`. */
  schedule({ name: image }: PushedImage, namespace = 'default', metadata: object = {}) {
    const { api } = this.#place
    const names = { namespace, name: `pod-${++pods}`, uid: `uid-${pods}` }
    const pod = {
      metadata: { ...names, generation: 1, creationTimestamp: new Date().toISOString(), ...metadata },
      spec: {
        nodeName: this.name,
        containers: [{ name: 'main', image }],
        imagePullSecrets: [{ name: 'secret' }],
      },
      status: { phase: 'Pending', containerStatuses: [] as object[] },
    }
    const lifetime = new DisposableStack()
    api.pods.add(pod)
    lifetime.defer(() => api.pods.delete(pod))
    const sandbox = lifetime.use(this.containerd.createSandbox(names))
    return {
      ...names,
      start() {
        sandbox.run(image)
        pod.status = { phase: 'Running', containerStatuses: [{ name: 'main', state: { running: {} } }] }
        return this
      },
      /** Stops its container, which its status does not show. */
      stopContainer: (): void => sandbox[Symbol.dispose](),
      /** Reports this error of its pull, as the kubelet would. */
      fail(message: string) {
        pod.status.containerStatuses = [
          { name: 'main', state: { waiting: { reason: 'ErrImagePull', message } } },
        ]
        return this
      },
      [Symbol.dispose]: () => lifetime.dispose(),
    }
  }
}
