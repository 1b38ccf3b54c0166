import { hash } from 'node:crypto'
import {
  type GossipSub,
  type GossipSubComponents,
  gossipsub,
  type Message,
  StrictNoSign,
  TopicValidatorResult,
} from '@chainsafe/libp2p-gossipsub'
import type { PeerId as Libp2pPeerId } from '@libp2p/interface'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { BroadcastBus, BroadcastValidation } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import { BusScoring } from './bus-scoring.ts'

const topicPrefix = '/starling/1/'
export const maxBroadcastSizeBytes = 64 * 1024
/** Size limit of a gossipsub frame. All messages that a peer requests after a gap arrive in a single frame. */
const maxRpcSizeBytes = 4 * 2 ** 20
const maxOutboundBufferBytes = 8 * 2 ** 20
const messageIdSizeBytes = 20

type BusListener = Parameters<BroadcastBus['onMessage']>[0]

const results: Readonly<Record<BroadcastValidation, TopicValidatorResult>> = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject,
}

/**
 * Implements `BroadcastBus` over gossipsub. Gossipsub signatures are disabled (StrictNoSign): each delta is already
 * signed by its origin, all peers are authenticated, and a second signature would cost 160 µs per message and hop. The
 * message ID is a hash of topic and data, so duplicates are detected regardless of the sender.
 */
export class Bus implements BroadcastBus {
  readonly #metrics: Metrics
  readonly #log: ThrottledLog
  readonly #logger: Logger
  readonly #scoring: BusScoring
  readonly #joined = new Set<string>()
  #listener: BusListener | undefined
  #pubsub: GossipSub | undefined

  constructor(options: {
    logger: Logger
    metrics: Metrics
    clock: Clock
    isOutdated?: (peerId: PeerId) => boolean
  }) {
    this.#metrics = options.metrics
    this.#logger = options.logger
    this.#log = new ThrottledLog(options.logger, options.clock)
    this.#scoring = new BusScoring(options.clock, options.isOutdated)
  }

  /** Returns the gossipsub service factory for libp2p. */
  service(): (components: GossipSubComponents) => GossipSub {
    return gossipsub({
      globalSignaturePolicy: StrictNoSign,
      msgIdFn: messageId,
      fallbackToFloodsub: false,
      // Publish to every connected subscriber, which reaches most of a small cluster in one hop.
      floodPublish: true,
      batchPublish: true,
      allowPublishToZeroTopicPeers: true,
      ignoreDuplicatePublishError: true,
      emitSelf: false,
      doPX: false,
      tagMeshPeers: false,
      maxInboundStreams: 4,
      maxOutboundStreams: 4,
      maxInboundDataLength: maxRpcSizeBytes,
      maxOutboundBufferSize: maxOutboundBufferBytes,
      gossipsubIWantFollowupMs: 10_000,
      // Drop oversized messages and messages for unmirrored registries before gossipsub caches them.
      dataTransform: {
        inboundTransform: (topic, data) => this.#admit(topic, data),
        outboundTransform: (_topic, data) => data,
      },
      scoreParams: {
        topics: {},
        IPColocationFactorWeight: 0,
        behaviourPenaltyWeight: 0,
        appSpecificWeight: 10,
        appSpecificScore: (peer) => this.#scoring.score(peer),
        retainScore: 60_000,
        // No counter has a weight, so this timer only removes expired scores.
        decayInterval: 30_000,
      },
    })
  }

  /** Subscribes to the topics joined so far. The gossipsub service must already be started. */
  attach(pubsub: GossipSub): void {
    this.#pubsub = pubsub
    for (const registry of this.#joined) this.#subscribe(pubsub, registry)
  }

  detach(): void {
    this.#pubsub = undefined
  }

  join(registry: string): void {
    if (this.#joined.has(registry)) return
    this.#joined.add(registry)
    if (this.#pubsub !== undefined) this.#subscribe(this.#pubsub, registry)
  }

  leave(registry: string): void {
    if (!this.#joined.delete(registry)) return
    const topic = topicOf(registry)
    this.#pubsub?.unsubscribe(topic)
    this.#pubsub?.topicValidators.delete(topic)
  }

  /** @throws StarlingError FRAME_TOO_LARGE */
  async publish(registry: string, message: Uint8Array): Promise<void> {
    if (message.length > maxBroadcastSizeBytes) {
      throw new StarlingError(
        'FRAME_TOO_LARGE',
        `broadcast message of ${message.length} bytes exceeds the limit of ${maxBroadcastSizeBytes} bytes`,
      )
    }
    if (this.#pubsub === undefined || !this.#joined.has(registry)) return
    await this.#pubsub.publish(topicOf(registry), message)
    this.#metrics.count('starling_broadcast_published_total')
  }

  onMessage(listener: BusListener): void {
    this.#listener = listener
  }

  #subscribe(pubsub: GossipSub, registry: string): void {
    const topic = topicOf(registry)
    pubsub.topicValidators.set(topic, (from, message) => this.#validate(registry, from, message))
    pubsub.subscribe(topic)
  }

  #validate(registry: string, from: Libp2pPeerId, message: Message): TopicValidatorResult {
    const peer = from.toString()
    let validation: BroadcastValidation = 'ignore'
    try {
      validation = this.#listener?.(registry, peer as PeerId, message.data) ?? 'ignore'
    } catch (error) {
      this.#logger.error({ registry, peer, error: describeError(error) }, 'a broadcast listener failed')
    }
    this.#metrics.count('starling_broadcast_received_total', { verdict: validation })
    if (validation === 'reject') this.#rejected(peer, 'content')
    return results[validation]
  }

  #admit(topic: string, data: Uint8Array): Uint8Array {
    const registry = topic.startsWith(topicPrefix) ? topic.slice(topicPrefix.length) : undefined
    const why = data.length > maxBroadcastSizeBytes ? 'too-large' : 'not-joined'
    if (why === 'too-large' || registry === undefined || !this.#joined.has(registry)) {
      this.#metrics.count('starling_broadcast_dropped_total', { reason: why })
      throw new Error(why)
    }
    return data
  }

  #rejected(peer: string, reason: string): void {
    this.#scoring.strike(peer)
    this.#log.warn(reason, 'rejected an invalid broadcast message', () => ({ peer, reason }))
  }
}

export function topicOf(registry: string): string {
  return topicPrefix + registry
}

function messageId(message: Message): Uint8Array {
  const topic = Buffer.from(`${message.topic}\0`)
  return hash('sha256', Buffer.concat([topic, message.data]), 'buffer').subarray(0, messageIdSizeBytes)
}
