import type { ReadNamespace } from '../../base/core/pods.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import { systemClock } from '../../base/system/clock.ts'
import { shareReads } from '../../base/system/shared-reads.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { type ApiClient, getJson, maxIdleConnections } from './api-client.ts'

/** The queue drops a read that has waited longer, because its pull has failed, and the kubelet's retry is about to repeat it. */
export const maxQueuedMs = retryTimings.backOffMs

interface Namespace {
  readonly metadata: { readonly creationTimestamp: string }
}

/**
 * Each call is a consistent read, because a cached namespace could be an earlier one of the same name. One pull can need the namespace of
 * every pod on the node. The reads queue, because on a busy node that many TLS handshakes at once would all time out, again at each retry.
 */
export function namespaceReader(send: ApiClient, signal: AbortSignal): ReadNamespace {
  const queue = new TaskQueue(maxIdleConnections)
  return shareReads((name: string) => {
    const deadlineMs = systemClock.monotonicMs() + maxQueuedMs
    return queue.run(async () => {
      if (systemClock.monotonicMs() > deadlineMs)
        throw new Error(`earlier requests to the API server took more than ${maxQueuedMs} ms`)
      const path = `/api/v1/namespaces/${encodeURIComponent(name)}`
      const { metadata } = await getJson<Namespace>(send, path, signal)
      return { createdMs: Date.parse(metadata.creationTimestamp) }
    })
  })
}
