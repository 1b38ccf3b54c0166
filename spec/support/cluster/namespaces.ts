import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { onEarlyExit, runOrFail, runToEnd } from '../processes.ts'
import { skipWithout } from '../requirements.ts'
import type { CuttableNetwork } from './network.ts'

const table = 'starling_cut'
let counter = 0

/** For the `skip` option of tests: `false` if namespaces, bridges and nftables work, otherwise the reason. */
export function skipWithoutNamespaces(): string | false {
  const missing = skipWithout('root', 'ip', 'nft', 'tc')
  if (missing !== false) return missing
  const name = `starling-try-${process.pid}`
  const tried = [
    ['netns', 'add', name],
    ['link', 'add', `st${process.pid}`, 'type', 'bridge'],
  ].map((args) => spawnSync('ip', args).status)
  const filter = spawnSync('ip', ['netns', 'exec', name, 'nft', 'add', 'table', 'inet', table])
  spawnSync('ip', ['link', 'delete', `st${process.pid}`])
  spawnSync('ip', ['netns', 'delete', name])
  return tried.every((status) => status === 0) && filter.status === 0
    ? false
    : 'network namespaces, bridges or nftables cannot be used here'
}

/** Picks a /24 in 10/8 that has no route yet. The process ID keeps concurrent tests apart. */
function freeSubnet(): string {
  const routes = execFileSync('ip', ['-4', 'route'], { encoding: 'utf8' })
  for (let tries = 0; tries < 200; tries += 1) {
    const number = (process.pid * 31 + counter * 7 + tries) % 65_000
    const prefix = `10.${64 + (Math.floor(number / 250) % 180)}.${number % 250}`
    if (!routes.includes(`${prefix}.`)) return prefix
  }
  throw new Error('no free network in 10/8')
}

/** Removes the table, even if it does not exist yet. */
const dropTable = `table inet ${table} {}\ndelete table inet ${table}\n`

function dropFrom(addresses: readonly string[]): string {
  return addresses.length === 0 ? '' : `ip saddr { ${addresses.join(', ')} } counter drop;`
}

function tableWith(rule: string): string {
  return `table inet ${table} {\nchain arriving {\ntype filter hook input priority 0;\n${rule}\n}\n}\n`
}

export type Direction = 'inbound' | 'outbound'

export interface NamespaceOptions {
  /** The rate of each link in each direction, in the syntax of tc: `200mbit`. */
  readonly rate?: string
  /** The MTU of each link. Default: 1500. */
  readonly mtu?: number
  /** A remote site. Its nodes reach all other nodes and `hostAddress` over one shared WAN link of this rate. */
  readonly site?: { readonly nodes: readonly number[]; readonly rate: string }
}

export interface NamespaceNetwork extends CuttableNetwork {
  /** Gives the host a further address with this last byte, and returns it. */
  addHostAddress(last: number): Promise<string>
  /** Limits a node's link, by default in both directions. */
  setRate(index: number, rate: string, only?: Direction): Promise<void>
  /** The bytes that have entered the remote site, including packet headers. 0 if there is no such site. */
  siteBytes(): number
  /** Changes the rate of the remote site's WAN link in both directions. */
  setSiteRate(rate: string): Promise<void>
  /** Limits what the host sends from these TCP ports to the nodes, in total. Undefined removes the limit. */
  setHostRate(ports: readonly number[], rate: string | undefined): Promise<void>
  /** Sets the congestion control of the host's new connections in this network. Without a name, the default applies. */
  setHostCongestionControl(name?: string): Promise<void>
  /** Sets the congestion control of the nodes' new connections. */
  setNodeCongestionControl(name: string): Promise<void>
}

const tbf = (device: string, rate: string) =>
  [
    'qdisc',
    'replace',
    'dev',
    device,
    'root',
    'tbf',
    'rate',
    rate,
    'burst',
    '256kb',
    'latency',
    '50ms',
  ] as const

interface Link {
  readonly namespace: string
  /** The end on the bridge; the other one is `eth0` in the namespace. */
  readonly device: string
  address: string
}

/** The ephemeral ports of established TCP connections. Each identifies one connection. */
async function portsOfConnections({ namespace }: Link): Promise<string> {
  const ports = async (...states: string[]) => {
    const { stdout } = await runOrFail('ip', ['netns', 'exec', namespace, 'ss', '-tnHO', ...states])
    return new Set([...stdout.matchAll(/:(\d+)(?=\s|$)/gm)].map(([, port]) => port))
  }
  const [all, listening] = [await ports('state', 'established'), await ports('-l')]
  return [...all.difference(listening)].join(', ')
}

async function addLink(link: Link, bridge: string, { rate, mtu }: NamespaceOptions): Promise<void> {
  const { namespace, device, address } = link
  const ip = (...args: string[]) => runOrFail('ip', args)
  await ip('netns', 'add', namespace)
  await ip('link', 'add', device, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace)
  await ip('link', 'set', device, 'master', bridge, 'up')
  await ip('-n', namespace, 'link', 'set', 'lo', 'up')
  await ip('-n', namespace, 'address', 'add', `${address}/24`, 'dev', 'eth0')
  await ip('-n', namespace, 'link', 'set', 'eth0', 'up')
  if (mtu !== undefined) {
    await ip('link', 'set', device, 'mtu', String(mtu))
    await ip('-n', namespace, 'link', 'set', 'eth0', 'mtu', String(mtu))
  }
  if (rate !== undefined) await limitRate(link, rate)
}

async function limitRate({ namespace, device }: Link, rate: string, only?: Direction): Promise<void> {
  if (only !== 'outbound') await runOrFail('tc', tbf(device, rate))
  if (only !== 'inbound') await runOrFail('tc', ['-n', namespace, ...tbf('eth0', rate)])
}

async function limitPorts(device: string, ports: readonly number[], rate: string | undefined): Promise<void> {
  // A queue cannot be replaced by one of its own kind, and deleting it fails if there is none.
  await runToEnd('tc', ['qdisc', 'delete', 'dev', device, 'root'])
  if (rate === undefined) return
  const commands = [
    `qdisc add dev ${device} root handle 1: htb`,
    `class add dev ${device} parent 1: classid 1:1 htb rate ${rate} burst 256kb cburst 256kb quantum 60000`,
    ...ports.map(
      (port) => `filter add dev ${device} parent 1: protocol ip u32 match ip sport ${port} 0xffff flowid 1:1`,
    ),
  ]
  await runOrFail('tc', ['-batch', '-'], { input: `${commands.join('\n')}\n` })
}

/** The bridge of a remote site, and the two ends of its WAN link. */
type SiteDevices = Readonly<Record<'bridge' | 'centralEnd' | 'remoteEnd', string>>

async function addSite(site: SiteDevices, centralBridge: string, rate: string): Promise<void> {
  const link = (...args: string[]) => runOrFail('ip', ['link', ...args])
  await link('add', site.bridge, 'up', 'type', 'bridge')
  await link('add', site.centralEnd, 'type', 'veth', 'peer', 'name', site.remoteEnd)
  await link('set', site.centralEnd, 'master', centralBridge, 'up')
  await link('set', site.remoteEnd, 'master', site.bridge, 'up')
  await limitSite(site, rate)
}

async function limitSite({ centralEnd, remoteEnd }: SiteDevices, rate: string): Promise<void> {
  for (const end of [centralEnd, remoteEnd]) await runOrFail('tc', tbf(end, rate))
}

/**
 * Creates a bridge and one linked network namespace per node. Needs root, iproute2 and nftables. Everything is removed
 * on disposal, or if this process exits early.
 */
export async function namespaceNetwork(
  count: number,
  options: NamespaceOptions = {},
): Promise<NamespaceNetwork> {
  counter += 1
  const id = `${process.pid.toString(36)}${counter.toString(36)}`
  const bridge = `sb${id}`
  const { site } = options
  const siteDevices = { bridge: `sr${id}`, centralEnd: `sw${id}c`, remoteEnd: `sw${id}r` }
  const prefix = freeSubnet()
  const links: Link[] = Array.from({ length: count }, (_, index) => ({
    namespace: `starling-${id}-${index}`,
    device: `sv${id}n${index}`,
    address: `${prefix}.${index + 1}`,
  }))
  const linkOf = (index: number): Link => {
    const link = links[index]
    if (link === undefined) throw new Error(`there is no node ${index} in this network`)
    return link
  }
  const removeAll = () => {
    for (const link of links) spawnSync('ip', ['link', 'delete', link.device])
    for (const link of links) spawnSync('ip', ['netns', 'delete', link.namespace])
    const shared = site === undefined ? [bridge] : [siteDevices.centralEnd, siteDevices.bridge, bridge]
    for (const device of shared) spawnSync('ip', ['link', 'delete', device])
  }
  const forget = onEarlyExit(removeAll)
  const filter = (link: Link, input: string) =>
    runOrFail('ip', ['netns', 'exec', link.namespace, 'nft', '-f', '-'], { input })
  /** `hears` decides whether packets from `from` reach `to`. */
  const cutWhere = async (hears: (to: number, from: number) => boolean) => {
    await Promise.all(
      links.map((link, to) => {
        const unheard = links.filter((_, from) => !hears(to, from)).map(({ address }) => address)
        return filter(link, `${dropTable}\n${tableWith(dropFrom(unheard))}`)
      }),
    )
  }
  try {
    await runOrFail('ip', ['link', 'add', bridge, 'type', 'bridge'])
    await runOrFail('ip', ['address', 'add', `${prefix}.254/24`, 'dev', bridge])
    await runOrFail('ip', ['link', 'set', bridge, 'up'])
    if (site !== undefined) await addSite(siteDevices, bridge, site.rate)
    for (const [index, link] of links.entries())
      await addLink(link, site?.nodes.includes(index) ? siteDevices.bridge : bridge, options)
  } catch (error) {
    forget()
    removeAll()
    throw error
  }
  return {
    hostAddress: `${prefix}.254`,
    addressOf: (index) => linkOf(index).address,
    commandFor: (index, file, args) => ['ip', 'netns', 'exec', linkOf(index).namespace, file, ...args],
    async addHostAddress(last) {
      await runOrFail('ip', ['address', 'add', `${prefix}.${last}/24`, 'dev', bridge])
      return `${prefix}.${last}`
    },
    setHostRate: (ports, rate) => limitPorts(bridge, ports, rate),
    async setHostCongestionControl(name) {
      const route = [`${prefix}.0/24`, 'dev', bridge, 'src', `${prefix}.254`]
      await runOrFail('ip', ['route', 'replace', ...route, ...(name === undefined ? [] : ['congctl', name])])
    },
    async setNodeCongestionControl(name) {
      const route = ['route', 'replace', `${prefix}.0/24`, 'dev', 'eth0', 'congctl', name]
      for (const { namespace } of links) await runOrFail('ip', ['-n', namespace, ...route])
    },
    async cut(groups) {
      const groupOf = (index: number) => groups.find((members) => members.includes(index)) ?? [index]
      await cutWhere((to, from) => groupOf(to).includes(from))
    },
    cutOneWay: (from, to) => cutWhere((hearer, speaker) => hearer !== to || speaker !== from),
    async forgetConnections(index) {
      const ports = await portsOfConnections(linkOf(index))
      // Exempt the host, whose new test connections might reuse one of these ports.
      const drop = (end: string) => `ip saddr != ${prefix}.254 tcp ${end} { ${ports} } drop;`
      const input = `${dropTable}\n${tableWith(`${drop('sport')} ${drop('dport')}`)}`
      await Promise.all(links.map((link) => filter(link, input)))
    },
    async moveTo(index, last) {
      const link = linkOf(index)
      const change = (verb: string) =>
        runOrFail('ip', ['-n', link.namespace, 'address', verb, `${link.address}/24`, 'dev', 'eth0'])
      await change('delete')
      link.address = `${prefix}.${last}`
      await change('add')
    },
    async blockUdp() {
      const input = `${dropTable}\n${tableWith('meta l4proto udp counter drop;')}`
      await Promise.all(links.map((link) => filter(link, input)))
    },
    async vanished(index) {
      const list = ['netns', 'exec', linkOf(index).namespace, 'nft', 'list', 'table', 'inet', table]
      const { stdout } = await runOrFail('ip', list)
      return Number(/counter packets (\d+)/.exec(stdout)?.[1] ?? 0)
    },
    async resetTcp(index) {
      const victim = linkOf(index)
      await Promise.all(
        links.map((link) => {
          const source = link === victim ? `!= ${prefix}.254` : victim.address
          const rule = `iifname eth0 ip saddr ${source} tcp flags & rst == 0 reject with tcp reset;`
          return filter(link, `${dropTable}\n${tableWith(rule)}`)
        }),
      )
    },
    setRate: (index, rate, only) => limitRate(linkOf(index), rate, only),
    siteBytes: () =>
      site === undefined
        ? 0
        : Number(readFileSync(`/sys/class/net/${siteDevices.centralEnd}/statistics/tx_bytes`, 'utf8')),
    setSiteRate: (rate) => limitSite(siteDevices, rate),
    async heal() {
      await Promise.all(links.map((link) => filter(link, dropTable)))
    },
    async setLink(index, up) {
      await runOrFail('ip', ['link', 'set', linkOf(index).device, up ? 'up' : 'down'])
    },
    async [Symbol.asyncDispose]() {
      forget()
      removeAll()
    },
  }
}
