import { complete } from '../../base/core/compose.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { createValue } from '../../base/core/value.ts'
import { createCloneGuard } from '../../cluster/peers/clone-guard.ts'
import { loadCredentials } from '../../cluster/trust/files.ts'
import { keepIssuedFiles, listsItself, presenceIn, restrictedBy } from '../node-trust.ts'
import type { NodeContext } from './context.ts'

async function startServer({ common, options, running, late, network }: NodeContext) {
  if (options.role !== 'server') return undefined
  const { openClusterServer } = await import('../../cluster/supervisor/cluster-server.ts')
  const server = await openClusterServer(
    complete(common, {
      metricsText: () => late.view.get().metrics(),
      presence: () => presenceIn(network()),
      signal: options.signal,
    }),
  )
  await running.start(server)
  return server
}

/** A server joins itself. The agent's background work starts last, in `startNode`. */
async function joinServer(context: NodeContext, server: Awaited<ReturnType<typeof startServer>>) {
  const { common, options, running } = context
  if (server === undefined && common.config.join === undefined) return undefined
  const { openClusterAgent } = await import('../../cluster/supervisor/cluster-agent.ts')
  const agent = await openClusterAgent(
    complete(common, { connection: server?.connection, signal: options.signal }),
  )
  running.add(agent)
  return agent
}

/** Obtains the node's credentials: from a server, from its own issuer, or from the trust files. */
export async function obtainIdentity(context: NodeContext) {
  const { common, options, running, late } = context
  const { config, clock } = common
  const server = await startServer(context)
  const agent = await joinServer(context, server)
  const issued = await keepIssuedFiles(
    complete(common, {
      signal: options.signal,
      changed: () => void late.settings.get().reload(),
    }),
  )
  if (issued !== undefined) running.add(issued)

  const cloneGuard = createCloneGuard(common)
  const loadTrust = async ({ trust, node }: NodeConfig) =>
    restrictedBy(config, issued?.unsaved?.() ?? (await loadCredentials(trust, node.name, clock.wallMs())))
  const credentials = agent?.credentials ?? createValue(await loadTrust(config))
  const isSelfRevoked = () =>
    [agent, server].some((part) => part?.isRevokedByServer()) || listsItself(credentials.current())
  return { server, agent, issued, cloneGuard, loadTrust, credentials, isSelfRevoked }
}

export type IdentityStage = Awaited<ReturnType<typeof obtainIdentity>>
