// The JSON messages of `rpcProtocols.keep`. A reader skips unknown fields.

import { encodeJson, parseJson } from '../../base/archive/documents.ts'
import type { KeepConfig } from '../../base/core/config.ts'
import { fieldsOf, isObject } from '../../base/core/is-object.ts'
import { type KeptImage, parseKeptImage } from '../../base/core/kept-image.ts'
import { createLru } from '../../base/core/lru.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { type Reference, tryParseReference } from '../../base/core/reference.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { type KeepResponse, keepResponses } from './plan/placement.ts'

/** A peer serves 16 requests of one node at a time, and pulls need some of those. */
const concurrentRequests = 8
const maxQueuedPeers = 256
const maxRules = 256
const maxRuleCopies = 1000
/** The peer reads the image's manifests before it responds. */
const rpcOptions = { timeoutMs: 15_000, maxAnswerSizeBytes: 2 ** 18 }

/**
 * - `isRunning`: a container of the image is running.
 * - `isLast`: the cluster has no other copy, or only one that is moving.
 * - `isSure`: the copy replaces no keeper that may return, so it may displace last copies.
 * - `isLeaving`: with `update`, the sender releases its copy if the response is `accepted`.
 * - `isMetered`: the sender has `transfer.metered`.
 */
const flags = ['isRunning', 'isLast', 'isSure', 'isLeaving', 'isMetered'] as const

export interface KeepRequest extends Readonly<Partial<Record<(typeof flags)[number], boolean>>> {
  /** `keep` requests a copy, `displace` even in place of less valuable ones, and `update` only amends an existing record. */
  readonly type: 'keep' | 'displace' | 'update'
  readonly image: KeptImage
  /** The sender is serving pulls, so a download from it should pause. */
  readonly isPulling: boolean
}

/** Returns a function that sends a message to a peer, and resolves to its response. A message with its own timeout waits for no other. */
export function requestSender(rpc: Pick<PeerRpc, 'request'>) {
  const queues = createLru<PeerId, TaskQueue>(maxQueuedPeers)
  return async (peerId: PeerId, message: unknown, timeoutMs?: number): Promise<unknown> => {
    const options = { ...rpcOptions, ...(timeoutMs && { timeoutMs }) }
    const send = () => rpc.request(peerId, rpcProtocols.keep, encodeJson(message), options)
    const queue = queues.get(peerId) ?? new TaskQueue(concurrentRequests)
    queues.set(peerId, queue)
    const [frame] = await (timeoutMs ? send() : queue.run(send))
    return frame && parseJson(frame)
  }
}

/** A server responds with its `KeepConfig`. */
export const rulesRequest = { type: 'rules' } as const

/** The operator has removed an image that had lost its last copy. */
export function parseForget(value: unknown): Reference | undefined {
  const { type, name } = fieldsOf(value)
  return type === 'forget' && typeof name === 'string' ? tryParseReference(name) : undefined
}

export function parseRequest(value: unknown): KeepRequest | typeof rulesRequest | undefined {
  if (!isObject(value)) return undefined
  const { type } = value
  if (type === 'rules') return rulesRequest
  const image = parseKeptImage(value.image)
  if (image === undefined || (type !== 'keep' && type !== 'displace' && type !== 'update')) return undefined
  const set = flags.filter((flag) => value[flag] === true).map((flag) => [flag, true])
  return { type, image, isPulling: value.isPulling === true, ...Object.fromEntries(set) }
}

/** `at-limit` travels as `full` with a flag, so that version 0.16.0 still reports the shortage. */
export const responseMessage = (response: KeepResponse) =>
  response === 'at-limit' ? { response: 'full', isAtLimit: true } : { response }

export function parseResponse(value: unknown): KeepResponse {
  const { response, isAtLimit } = fieldsOf(value)
  if (response === 'full' && isAtLimit === true) return 'at-limit'
  return keepResponses.find((known) => response === known) ?? 'declined'
}

export function parseRules(value: unknown): KeepConfig | undefined {
  if (!isObject(value) || !Array.isArray(value.rules) || typeof value.budgetBytes !== 'number')
    return undefined
  const rules = value.rules.slice(0, maxRules).flatMap((rule) => {
    const { images, copies } = isObject(rule) ? rule : {}
    const isCount = typeof copies === 'number' && Number.isInteger(copies) && copies >= 1
    return typeof images === 'string' && isCount ? { images, copies: Math.min(copies, maxRuleCopies) } : []
  })
  return { rules, budgetBytes: Math.max(0, value.budgetBytes) }
}
