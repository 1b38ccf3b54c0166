import type { ServiceError } from '@grpc/grpc-js'
import { failureOutcome, impossibleDigest, type ProbeOutcome } from '../../../base/core/tag-check.ts'
import { ContainerdClient } from './client.ts'

/** Containerd before 2.3 waits for a response for ever. */
const timeoutMs = 29_000
/** Containerd has accepted a response for the impossible digest. It takes plain text for a manifest of schema 1. */
const acceptedContent =
  /failed commit on ref|failed to copy|content size of zero|schema 1 image|v1\+prettyjws|missing signature key|no signatures|(?<!token response: )invalid character/

/** Finds out through CRI whether containerd gets a response from a registry's only host. Never rejects. */
export async function probePull(
  socket: string,
  registry: string,
  repository: string,
  signal: AbortSignal,
): Promise<ProbeOutcome | 'page' | 'unconnected'> {
  if (signal.aborted) return 'unknown'
  const client = new ContainerdClient(socket)
  const [timeout, startedMs] = [AbortSignal.timeout(timeoutMs), performance.now()]
  const error = await impossiblePull(client, `${registry}/${repository}`, AbortSignal.any([signal, timeout]))
  client.close()
  if (timeout.aborted) return 'timeout'
  const outcome = outcomeOfError(error?.details ?? '', registry, performance.now() - startedMs)
  return outcome === 'timeout' && isConnectTimeout(error?.details ?? '') ? 'unconnected' : outcome
}

/** Pulls a digest that cannot exist through CRI, and returns containerd's error. */
export function impossiblePull(client: ContainerdClient, name: string, signal: AbortSignal) {
  return client.criPull(`${name}@${impossibleDigest}`, undefined, signal).then(
    () => undefined,
    ({ cause }: Error) => cause as Partial<ServiceError> | undefined,
  )
}

/** Whether containerd could not connect to the host itself, or to its proxy. A token service gets another method. */
export const isConnectTimeout = (text: string) =>
  /failed to do request: Head "[^"]*": (?:proxyconnect tcp: )?dial tcp\b.*: i\/o timeout/.test(text)

/** The text of a timeout differs between versions and causes, so the duration of a failed request decides. */
export function outcomeOfError(text: string, registry: string, durationMs: number): ProbeOutcome | 'page' {
  // A request to the name itself shows that containerd has not read the probe's hosts.toml.
  if (!text.includes(registry) || text.includes(`//${registry}/`)) return 'unknown'
  if (/ status.*: 429\b|connect: connection refused|tls: |x509: /.test(text)) return 'failed'
  // Go's HTTP client reports each request without a response in the first form.
  if (/\b(?:Head|Get|Post) "http| status.*: 5\d\d\b/.test(text)) return failureOutcome(durationMs)
  return acceptedContent.test(text) ? 'page' : 'responded'
}
