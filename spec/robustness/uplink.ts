import type { NamespaceNetwork } from '../support/cluster/namespaces.ts'
import { runOrFail } from '../support/processes.ts'

/**
 * The path from the mirror nodes to the registry during a round.
 *
 * - `healthy`: only each node's own link limits it.
 * - `slow-uplink`: all nodes share `slowUplinkMbit`.
 * - `outage`: the nodes cannot connect to the registry.
 */
export const uplinkStates = ['healthy', 'slow-uplink', 'outage'] as const
export type UplinkState = (typeof uplinkStates)[number]

export const slowUplinkMbit = 10
const hangAfterBytes = 600_000
/** Far above the sum of the nodes' links. */
export const healthyUplinkRate = '10gbit'

/** Measures and impairs the traffic between the mirror nodes and the registry. The controls do not use this link. */
export interface Uplink {
  /** The bytes that all mirror nodes have received from the registry, including protocol overhead. */
  receivedBytes(): Promise<number>
  /** Rejects new connections or silently drops their packets, until `repair` is disposed. */
  block(how: 'reject' | 'drop', repair: AsyncDisposableStack): Promise<void>
  /** Drops the rest of each download on these machines after `hangAfterBytes`, until `repair` is disposed. */
  hang(indexes: readonly number[], repair: AsyncDisposableStack): Promise<void>
  /** Limits the link to `slowUplinkMbit`, until `repair` is disposed. */
  throttle(repair: AsyncDisposableStack): Promise<void>
}

/**
 * Counts packets in each node's namespace, whether containerd or Starling requested them. The registry's access log is
 * no substitute: it lists a download only after its end, and includes bytes that never left the socket buffer.
 * @param indexes the mirror nodes, which must form the network's remote site
 * @param hosts `address:port` of the registry and of its other endpoints, which have the same address
 */
export async function watchUplink(
  network: NamespaceNetwork,
  indexes: readonly number[],
  hosts: readonly string[],
): Promise<Uplink> {
  const address = hosts[0]?.split(':')[0]
  const port = `{ ${hosts.map((host) => host.split(':')[1]).join(', ')} }`
  const nft = (command: string, machines = indexes) =>
    Promise.all(
      machines.map((index) => {
        const [file, ...args] = network.commandFor(index, 'nft', [command])
        return runOrFail(file, args)
      }),
    )
  await nft(`table ip uplink {
    chain arriving { type filter hook input priority 0; ip saddr ${address} tcp sport ${port} counter; }
    chain leaving { type filter hook output priority 0; }
  }`)
  return {
    async receivedBytes() {
      const lists = await nft('list chain ip uplink arriving')
      return lists.reduce((sum, { stdout }) => sum + Number(/ bytes (\d+)/.exec(stdout)?.[1]), 0)
    },
    async block(how, repair) {
      repair.defer(async () => void (await nft('flush chain ip uplink leaving')))
      const verdict = how === 'reject' ? 'reject with tcp reset' : 'drop'
      await nft(`add rule ip uplink leaving ip daddr ${address} tcp dport ${port} ${verdict}`)
    },
    async hang(machines, repair) {
      repair.defer(async () => void (await nft('delete table ip hang', machines)))
      const rule = `ip saddr ${address} tcp sport ${port} ct bytes > ${hangAfterBytes} drop`
      await nft(
        `table ip hang { chain arriving { type filter hook input priority -1; ${rule}; }; }`,
        machines,
      )
    },
    async throttle(repair) {
      repair.defer(() => network.setSiteRate(healthyUplinkRate))
      await network.setSiteRate(`${slowUplinkMbit}mbit`)
    },
  }
}
