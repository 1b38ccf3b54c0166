// The harness of the wiring tests: real nodes in this process, between stand-ins for containerd, a registry and Kubernetes.

import { join } from 'node:path'
import { after } from 'node:test'
import { initTrust } from '../../../lib/cluster/trust/init.ts'
import { loopbackNetwork } from '../../support/cluster/network.ts'
import { eventually } from '../../support/eventually.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { startApiServer } from './api-server.ts'
import { startLink } from './link.ts'
import { type NodePlace, ports, type Settings, TestNode, waits } from './node.ts'
import { credentials, type PushedImage, startRegistry } from './registry.ts'

/** With this setting, a node opens no port for sharing, and so starts within milliseconds. */
export const mirrorsNothing = { registries: 'none.yaml' }

export type Cluster = Awaited<ReturnType<typeof createCluster>>

/** Creates an empty cluster, which lasts until the end of the spec. */
export async function createCluster() {
  const lifetime = new AsyncDisposableStack()
  after(() => lifetime.disposeAsync())
  const dir = lifetime.use(await tempFolder('wiring')).path
  const registry = lifetime.use(await startRegistry())
  const api = lifetime.use(await startApiServer())
  const network = loopbackNetwork()
  const nodes: TestNode[] = []
  const running = () => nodes.filter(({ isRunning }) => isRunning)

  /** Adds a machine without trust files. Starling does not run there yet. */
  async function addMachine(name: string, settings: Settings, role: NodePlace['role'] = 'agent') {
    const address = network.addressOf(nodes.length)
    const node = await TestNode.create({ name, dir: join(dir, name), address, role, registry, api, settings })
    nodes.push(node)
    lifetime.defer(() => node.stop().finally(node.containerd.stop))
    return node
  }

  /** Adds a machine with the files of `starling trust init`. It joins through the first one. */
  async function add(
    name: string,
    settings: Settings = {},
    otherAddresses: string[] = [],
  ): Promise<TestNode> {
    const bootstrap = nodes.slice(0, 1).map(({ address }) => `${address}:${ports.p2p}`)
    const node = await addMachine(name, { 'trust.dir': join(dir, 'trust', name), bootstrap, ...settings })
    await initTrust({
      dir: join(dir, 'trust'),
      nodes: [{ name, addresses: [node.address, ...otherAddresses] }],
    })
    return node
  }

  /** Waits until the running nodes are ready, and are connected with each other. */
  async function settle(): Promise<void> {
    const sharing = running().filter(({ view }) => view.status().sharing.active)
    const peersOf = ({ view }: TestNode) =>
      view.peers().filter(({ state, self, connected }) => state === 'alive' && (self || connected))
    await eventually(
      () => sharing.every((node) => node.view.ready().ready && peersOf(node).length === sharing.length),
      waits,
    )
  }

  /** Waits until every running node lists `holder` for the image. */
  async function announced(holder: TestNode, image: PushedImage): Promise<void> {
    const lists = ({ view }: TestNode, query: string) =>
      view.where(query).holders.some(({ name }) => name === holder.name)
    await eventually(
      () => running().every((node) => lists(node, image.name) && lists(node, image.layer)),
      waits,
    )
  }

  return {
    dir,
    registry,
    api,
    running,
    addMachine,
    add,
    settle,
    announced,
    async start(name: string, settings?: Settings): Promise<TestNode> {
      const node = await add(name, settings)
      await node.start()
      await settle()
      return node
    },
    /** Starts a node whose peers reach its mirror through a link that the test controls. */
    async startBehindLink(name: string) {
      const listenAddress = network.addressOf(100 + nodes.length)
      const node = await add(name, { 'registry.listen': `${listenAddress}:${ports.registry}` }, [
        listenAddress,
      ])
      const link = lifetime.use(await startLink(node.address, listenAddress))
      await node.start()
      await settle()
      return { node, link }
    },
    /** Applies changes to the first settings of each running node. Earlier changes end. */
    async reload(changes: Settings): Promise<void> {
      for (const node of running()) await node.reload(changes)
      await settle()
    },
    /**
     * Pushes a new image, lets `holder` pull it, and waits until all nodes know whatever `holder` announces about it. An image that may
     * stay unannounced is followed by one that does not.
     */
    async seed(holder: TestNode, ...push: Parameters<typeof registry.push>): Promise<PushedImage> {
      const image = await registry.push(...push)
      await holder.containerd.pull(image.name, { credentials })
      const marker = push[0] === undefined ? image : await registry.push()
      if (marker !== image) await holder.containerd.pull(marker.name)
      await announced(holder, marker)
      return image
    },
    /** The registry fails until the result is disposed. */
    outage(): Disposable {
      registry.state = 'down'
      return {
        [Symbol.dispose]() {
          registry.state = 'up'
        },
      }
    },
  }
}
