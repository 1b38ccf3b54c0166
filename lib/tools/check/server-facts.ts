import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { LoadedConfig } from '../../base/config/config-file.ts'
import { readConfigFile } from '../../base/config/config-files.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { bindError } from '../../base/system/socket-probes.ts'
import { serverFolder } from '../../cluster/supervisor/cluster-store.ts'
import type { PortFacts, ReachFacts } from './check-results.ts'
import type { NodeAnswers } from './node-facts.ts'
import { connectProblem } from './probes.ts'

const maxServers = 16
const concurrency = 8

/**
 * Reads the configuration in the role of the local node. The data directory shows whether that is a server.
 * @throws StarlingError, StarlingErrors CONFIG_INVALID
 */
export async function readCheckedConfig(file: string): Promise<LoadedConfig> {
  const read = await readConfigFile(file)
  if (!existsSync(join(read.config.dataDir, serverFolder))) return read
  // A former server's file may now be valid only for an agent.
  return readConfigFile(file, 'server').catch(() => read)
}

/** Probes the supervisor ports. Returns nothing on an agent. */
export async function serverPortFacts(
  config: NodeConfig,
  node: Pick<NodeAnswers, 'status'> | undefined,
): Promise<PortFacts[]> {
  const isServer =
    node === undefined ? existsSync(join(config.dataDir, serverFolder)) : node.status.role === 'server'
  const facts: PortFacts[] = []
  for (const endpoint of isServer ? config.supervisor.listen : []) {
    const { host, port } = endpoint
    // A connection to a wildcard address reaches the local machine.
    const own = node !== undefined && (await connectProblem(host, port)) === undefined
    const error = own || port === 0 ? undefined : await bindError(endpoint, 'TCP')
    facts.push({ endpoint, transport: 'TCP', own, bindError: error, nodeRuns: node !== undefined })
  }
  return facts
}

/** Probes the configured server and the cached ones. Returns undefined if the node joins no server. */
export async function serverFacts(config: NodeConfig): Promise<ReachFacts[] | undefined> {
  if (config.join === undefined) return undefined
  const { readClusterCache } = await import('../../cluster/supervisor/cluster-cache.ts')
  const { servers } = await readClusterCache(config.dataDir)
  const urls = new Set([config.join.server, ...servers.flatMap((server) => server.urls)])
  const facts: ReachFacts[] = []
  await forEachBounded([...urls].slice(0, maxServers), concurrency, async (address) => {
    const { hostname, port } = new URL(address)
    const host = hostname.replace(/^\[|\]$/g, '')
    facts.push({ address, problem: await connectProblem(host, Number(port === '' ? 443 : port)) })
  })
  return facts.sort((a, b) => (a.address < b.address ? -1 : 1))
}
