import type { ReadNamespace } from '../../base/core/pods.ts'
import { shareReads } from '../../base/system/shared-reads.ts'
import { type ApiClient, getJson } from './api-client.ts'

interface Namespace {
  readonly metadata: { readonly creationTimestamp: string }
}

/** Each call is a consistent read, because a cached namespace could be an earlier one of the same name. */
export function namespaceReader(send: ApiClient, signal: AbortSignal): ReadNamespace {
  return shareReads(async (name: string) => {
    const path = `/api/v1/namespaces/${encodeURIComponent(name)}`
    const { metadata } = await getJson<Namespace>(send, path, signal)
    return { createdMs: Date.parse(metadata.creationTimestamp) }
  })
}
