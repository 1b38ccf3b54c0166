import { lookup } from 'node:dns/promises'
import { describeError } from '../../base/core/errors.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { Logger } from '../../base/core/ports.ts'
import { upTo } from '../../base/system/within.ts'

const maxEndpoints = 256
/** The system resolver retries an unresponsive name server for 20 seconds or more, and cannot be cancelled. */
const lookupWaitMs = 2_000

type Lookup = (host: string, options: { all: true }) => Promise<readonly { address: string }[]>

/**
 * Returns a function that resolves each bootstrap name to all its A and AAAA records, including the hosts file. Names
 * that do not resolve are logged and skipped. A slow lookup continues in the background, and a later call returns its result.
 */
export function createBootstrapResolver(
  list: readonly Endpoint[],
  log: Logger,
  resolve: Lookup = lookup,
): () => Promise<Endpoint[]> {
  const lookups = new Map<Endpoint, Promise<Endpoint[]>>()

  async function addressesOf({ host, port }: Endpoint): Promise<Endpoint[]> {
    try {
      return (await resolve(host, { all: true })).map(({ address }) => ({ host: address, port }))
    } catch (error) {
      log.warn({ host, error: describeError(error) }, 'cannot resolve bootstrap host name')
      return []
    }
  }

  async function resultOf(entry: Endpoint): Promise<Endpoint[]> {
    const pending = lookups.getOrInsertComputed(entry, () => addressesOf(entry))
    const found = await upTo(lookupWaitMs, pending)
    if (found !== undefined) lookups.delete(entry)
    return found ?? []
  }

  return async () => (await Promise.all(list.map(resultOf))).flat().slice(0, maxEndpoints)
}
