import { once } from 'node:events'
import { createServer as createHttpsServer, type Server as HttpsServer } from 'node:https'
import { connect, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import { type DatagramTransport, type PeerRpc, rpcProtocols } from '../../../lib/base/core/messaging.ts'
import type { Endpoint, Member, MemberState } from '../../../lib/base/core/peer.ts'
import { splitDatagrams } from '../../../lib/base/core/split-datagrams.ts'
import { systemClock as clock } from '../../../lib/base/system/clock.ts'
import { version } from '../../../lib/base/system/version.ts'
import {
  decodeMessage,
  encodeMessage,
  type MemberUpdate,
  messageType,
} from '../../../lib/cluster/membership/machine/messages.ts'
import type { SignedRecord } from '../../../lib/cluster/membership/machine/record.ts'
import { OwnRecord } from '../../../lib/cluster/membership/own-record.ts'
import { type ClusterHost, createHost } from '../../../lib/cluster/network/host.ts'
import { createUdpTransport, type UdpTransport } from '../../../lib/cluster/network/udp-transport.ts'
import { certificateKeyHashOf } from '../../../lib/cluster/trust/certificate-chain.ts'
import { encodeReport } from '../../../lib/mirror/access/messages.ts'
import { ClusterLoad } from '../../../lib/mirror/activity/cluster-load.ts'
import { loadVersion } from '../../../lib/mirror/activity/load.ts'
import { noTraffic } from '../../../lib/mirror/activity/traffic.ts'
import { flightsVersion } from '../../../lib/mirror/flights/planner/messages.ts'
import { defaultFlightSettings } from '../../../lib/mirror/flights/planner/settings.ts'
import { Steward } from '../../../lib/mirror/flights/planner/steward.ts'
import { FlightTransport } from '../../../lib/mirror/flights/transport.ts'
import { quiet } from '../../cluster/catalog/replica/catalog-node.ts'
import { constantCredentials, MemoryAttestations } from '../../cluster/network/test-host.ts'
import { registry } from '../../integration/containerd-lab.ts'
import { fakeMembership } from '../../support/fake-cluster.ts'
import type { Inventory } from './inventory.ts'

export type Handlers = Map<Parameters<PeerRpc['handle']>[0], Parameters<PeerRpc['handle']>[1]>

export interface PeerOptions {
  readonly inventory: Inventory
  /** The registry API uses the next port. */
  readonly endpoint: Endpoint
  readonly createdMs: number
  readonly realNode: Member
  /** The protocols for which all peers give the same response. */
  readonly handlers: Handlers
  /** Called with the gossip of the real node, and returns the gossip of the response. */
  readonly gossip: (updates: readonly MemberUpdate[]) => readonly MemberUpdate[]
}

class TrustingAttestations extends MemoryAttestations {
  override isAttested = () => true
}

const metrics = { count() {}, observe() {}, set() {} }

/** A node that only responds. It uses the real transports, but runs libp2p only while it has a connection, so that a thousand are cheap. */
export class SimulatedPeer implements AsyncDisposable {
  readonly inventory: Inventory
  readonly signed: SignedRecord
  readonly attestations: MemoryAttestations
  update: MemberUpdate
  readonly #options: PeerOptions
  readonly #handlers: Handlers
  readonly #udp: UdpTransport
  readonly #undo = new AsyncDisposableStack()
  readonly #sockets = new Set<Socket>()
  #countedBytes = 0
  #session: { readonly host: Promise<ClusterHost>; connections: number } | undefined
  #https: HttpsServer | undefined

  constructor(options: PeerOptions) {
    const { inventory, endpoint, createdMs } = options
    const { peerId, nodeName: name, serving, identityPrivateKey } = inventory.credentials
    this.#options = options
    this.inventory = inventory
    this.attestations = new TrustingAttestations(inventory.credentials)
    const facts = {
      peerId,
      name,
      version,
      createdMs,
      startedMs: createdMs,
      zone: '',
      role: 'agent' as const,
      p2p: [endpoint],
      registryPort: endpoint.port + 1,
      certificateKeyHash: certificateKeyHashOf(serving.certPem),
    }
    this.signed = new OwnRecord(facts, identityPrivateKey, [registry], 1).sign()
    this.update = { shortId: this.signed.shortId, hash: this.signed.hash, incarnation: 1, state: 'alive' }
    this.#udp = createUdpTransport({ ...this.#transport(endpoint), readsPaired: () => true })
    const verdict = { isPublic: false, isVerified: true, ageMs: 0 }
    this.#handlers = new Map(options.handlers)
      .set(rpcProtocols.probe, (_, body) => this.#acknowledge(body))
      .set(rpcProtocols.reached, () => [encodeReport({ wasReached: true, verdict })])
  }

  /** TCP payloads and the content of datagrams, in both directions. */
  get trafficBytes(): number {
    return this.#sockets.values().reduce((sum, one) => sum + bytesOf(one), this.#countedBytes)
  }

  get isConnected(): boolean {
    return this.#session !== undefined
  }

  setState(state: MemberState): MemberUpdate {
    this.update = { ...this.update, state, incarnation: this.update.incarnation + 1 }
    return this.update
  }

  async publish(message: Uint8Array): Promise<void> {
    await (await this.#session?.host)?.publish(registry, message)
  }

  async start(): Promise<void> {
    const { port } = this.#options.endpoint
    await this.#listen(port, (socket) => void this.#acceptP2p(socket))
    await this.#listen(port + 1, (socket) => this.#registryApi().emit('connection', socket))
    this.#respondToDatagrams()
    await this.#udp.start()
    this.#undo.defer(() => this.#udp.stop())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    await this.#undo.disposeAsync()
  }

  #transport(endpoint: Endpoint) {
    const credentials = constantCredentials(this.inventory.credentials)
    return { credentials, attestations: this.attestations, listen: [endpoint], clock, logger: quiet, metrics }
  }

  async #listen(port: number, accept: (socket: Socket) => void): Promise<void> {
    const server = createServer({ noDelay: true }, (socket) => {
      this.#sockets.add(socket.on('error', () => {}))
      socket.once('close', () => {
        this.#sockets.delete(socket)
        this.#countedBytes += bytesOf(socket)
      })
      accept(socket)
    })
    await once(server.listen(port, this.#options.endpoint.host), 'listening')
    this.#undo.defer(() => void server.close())
  }

  async #acceptP2p(socket: Socket): Promise<void> {
    this.#session ??= { host: this.#startHost(), connections: 0 }
    const session = this.#session
    session.connections += 1
    const host = await session.host
    pipeline(socket, connect({ ...host.listening()[0]!, noDelay: true }), socket, () => {
      if (--session.connections > 0) return
      this.#session = undefined
      void host.stop()
    })
  }

  async #startHost(): Promise<ClusterHost> {
    const host = createHost(this.#transport({ host: '127.0.0.1', port: 0 }))
    for (const [protocol, handler] of this.#handlers) host.handle(protocol, handler)
    host.onMessage(() => 'accept')
    await host.start()
    host.join(registry)
    return host
  }

  #registryApi(): HttpsServer {
    const { certPem: cert, keyPem: key } = this.inventory.credentials.serving
    this.#https ??= createHttpsServer({ cert, key }, ({ method, url = '' }, response) => {
      const digest = /sha256:\w+/.exec(url)?.[0] ?? ''
      const found = this.inventory.document(digest)
      // The other blobs have no content, so a peer only confirms them.
      if (found === undefined && method !== 'HEAD') return void response.writeHead(404).end()
      const { mediaType = 'application/octet-stream', size = 1000, text } = found ?? {}
      const headers = { 'content-type': mediaType, 'content-length': size, 'docker-content-digest': digest }
      response.writeHead(200, headers).end(text)
    })
    return this.#https
  }

  #respondToDatagrams(): void {
    const counted = (body: Uint8Array) => {
      this.#countedBytes += body.length
      return body
    }
    const { membership, activity, flights } = splitDatagrams(
      {
        available: () => true,
        send: (to, body, recipient) => this.#udp.send(to, counted(body), recipient),
        onDatagram: (listener) => this.#udp.onDatagram((from, body, at) => listener(from, counted(body), at)),
      },
      { activity: loadVersion, flights: flightsVersion },
    )
    membership.onDatagram((from, body, replyTo) => {
      for (const ack of this.#acknowledge(body)) membership.send(replyTo, ack, from)
    })
    const rpc: PeerRpc = {
      request: async () => [],
      handle: (name, one) => void this.#handlers.set(name, one),
    }
    actAsSteward(flights, rpc, this.#options.realNode)
    const health = { problems: [], downPeers: [], totals: { ...noTraffic(), sinceMs: 1 } }
    new ClusterLoad(
      clock,
      (withHealth) => ({ lastHour: noTraffic(), uploadBytesPerSecond: 0, ...(withHealth && { health }) }),
      { rollCall() {}, checkPort: async () => {}, pulls: async () => [], unlisted: () => [] },
    ).use({ membership: fakeMembership([]), datagrams: activity, rpc })
  }

  #acknowledge(body: Uint8Array): Uint8Array[] {
    const message = decodeMessage(body)
    const updates = this.#options.gossip(message.updates)
    const isProbe = message.type === messageType.ping || message.type === messageType.pingReq
    if (!isProbe || this.update.state !== 'alive') return []
    return [encodeMessage({ ...message, ...this.update, type: messageType.ack, updates })]
  }
}

function actAsSteward(datagrams: DatagramTransport, rpc: PeerRpc, realNode: Member): void {
  const steward = new Steward(defaultFlightSettings)
  const transport = new FlightTransport({
    datagrams,
    rpc,
    clock,
    metrics,
    memberOf: () => realNode,
    receive(from, message) {
      for (const effect of steward.step({ type: 'message', from, zone: '', message }, clock.monotonicMs()))
        if (effect.type === 'send') transport.send(effect.to, effect.message)
    },
  })
}

const bytesOf = ({ bytesRead, bytesWritten }: Socket) => bytesRead + bytesWritten
