import assert from 'node:assert/strict'
import { appendFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { secondEntryHeader } from '../../../lib/base/core/mirror-header.ts'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { makeForeignCertificate } from '../../cluster/trust/foreign-pki.ts'
import { namespaceNetwork } from '../../support/cluster/namespaces.ts'
import { createCluster } from '../../support/cluster.ts'
import { startContainerd } from '../../support/containerd.ts'
import type { ContainerdRelease } from '../../support/containerd-release.ts'
import { type Cri, openCri } from '../../support/cri/client.ts'
import { withOwnFiles } from '../../support/docker.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'
import { installedSettings, managedHosts } from '../../support/installed.ts'
import { type DnsFault, startNameServer } from '../../support/name-server.ts'
import { buildImage } from '../../support/oci-image.ts'
import { runOrFail } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { pullSecret } from '../../support/upstream-registry.ts'
import {
  countOf,
  type FaultCase,
  interruptionMs,
  mustGetOldBuild,
  needsRetry,
  slowMs,
  titleOf,
} from './cases.ts'
import { startFaultyRegistry } from './faulty-registry.ts'

/** Before 2.3, containerd waits forever for a response. This outlasts one of its timeouts, and the next attempt. */
const patienceMs = 45_000
/** The second node pulls after the first one's stall has started its checks. */
const secondPullMs = 5_000
const dnsFaults: Record<FaultCase['how'], DnsFault> = {
  refused: { status: 'REFUSED' },
  // DNS has no connection to close, so the name disappears instead.
  closed: { status: 'NXDOMAIN' },
  '5xx': { status: 'SERVFAIL' },
  slow: { delayMs: slowMs },
  dropped: { delayMs: Infinity },
}
const waiting = { timeoutMs: 120_000, intervalMs: 500 }

export interface Outcome {
  readonly build: 'old' | 'new' | 'none'
  readonly durationMs: number
  readonly error?: string
}

/**
 * A holder and a pulling node with the installer's settings, and a control without Starling. Each case has one registry for each
 * node, so they can run concurrently. Starling and containerd reach the registries at different addresses, which identifies their packets.
 */
export async function startFaultLab(cases: readonly FaultCase[], release?: ContainerdRelease) {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('rf')).path
  const network = undo.use(await namespaceNetwork(3))
  const addresses = [network.hostAddress, await network.addHostAddress(253)] as const
  const issuer = await makeForeignCertificate({ name: 'authority', ca: {} })
  const tls = await makeForeignCertificate({ name: 'registry', issuer, dns: ['*.faults.test'] })
  const env = { SSL_CERT_FILE: join(dir, 'ca.crt'), NODE_EXTRA_CA_CERTS: '', NO_PROXY: '*', no_proxy: '*' }
  await writeFile(env.SSL_CERT_FILE, issuer.certPem)

  const sites = await Promise.all(
    [...cases, ...cases].map(async (fault, index) => {
      const [hostname, port] = [`r${index}.faults.test`, 7_000 + index]
      const build = (age: string) => buildImage({ seed: `${index} ${age}`, layers: [{ sizeBytes: 2_000 }] })
      const registry = undo.use(await startFaultyRegistry(fault, { addresses, port, tls }))
      const [host, old, current] = [`${hostname}:${port}`, await build('old'), await build('new')]
      return { fault, hostname, port, host, name: `${host}/team/app:1`, registry, old, current }
    }),
  )
  type Site = (typeof sites)[number]

  async function withNameServer(address: string) {
    const faultOf = (name: string, client: string) => {
      const struck = sites.find((site) => site.hostname === name && site.registry.strikes('dns', client))
      return struck && dnsFaults[struck.fault.how]
    }
    undo.use(await startNameServer(address, faultOf))
    await mkdir(join(dir, address, 'etc'), { recursive: true })
    await writeFile(join(dir, address, 'etc/resolv.conf'), `nameserver ${address}\n`)
    return withOwnFiles(network, () => join(dir, address))
  }

  const containerdNetwork = await withNameServer(addresses[0])
  const certsDirOf = (index: number) => join(dir, `node-${index + 1}`, 'certs.d')
  async function startHost(index: number) {
    const containerd = await startContainerd({
      dir: join(dir, `cd-${index}`),
      inside: containerdNetwork.commandFor.bind(containerdNetwork, index),
      cri: { certsDir: certsDirOf(index) },
      env,
      ...(release && { release }),
    })
    undo.defer(() => containerd.kill())
    // All pulls share these slots, so three stalled cases would block the others.
    const slots = '[plugins."io.containerd.transfer.v1.local"]\nmax_concurrent_downloads = 500\n'
    await appendFile(containerd.configFile, slots)
    await containerd.restart()
    return { socket: containerd.socket, cri: undo.use(openCri(containerd.socket)) }
  }
  const [holder, puller, control] = await Promise.all([startHost(0), startHost(1), startHost(2)])
  const cluster = undo.use(
    await createCluster({
      nodes: 2,
      dir,
      network: await withNameServer(addresses[1]),
      mirrors: ['*'],
      envOf: () => env,
      store: ({ index }) => ({ type: 'containerd', socket: [holder, puller][index]?.socket }),
      configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
    }),
  )

  for (const { registry, old, name } of sites) {
    registry.publish(old)
    await holder.cri.pull(name, pullSecret)
  }
  await eventually(async () => {
    const images = await cluster.node(1).ops<ImageView[]>('images')
    for (const { fault, name, host } of sites) {
      const { withoutRegistry } = images.find(({ reference }) => reference === name) ?? assert.fail(name)
      assert.equal(withoutRegistry?.reason === 'public', fault.access === 'public', name)
      for (const index of [0, 1])
        assert.ok(
          (await readFile(join(certsDirOf(index), host, 'hosts.toml'), 'utf8')).includes(secondEntryHeader),
        )
    }
    return true
  }, waiting)

  const filter = (input: string) =>
    Promise.all(
      [0, 1, 2].map((index) => {
        const [file, ...args] = network.commandFor(index, 'nft', ['-f', '-'])
        return runOrFail(file, args, { input })
      }),
    )

  /** Resolves once a fault of limited duration has ended too. */
  async function duringFault<T>({ fault, port, registry }: Site, run: () => Promise<T>): Promise<T> {
    const isFiltered = fault.where === 'connection' && (fault.how === 'refused' || fault.how === 'dropped')
    registry.beginFault()
    if (isFiltered) await filter(packetRules(fault, addresses, port))
    const recover = async () => {
      await elapse(interruptionMs, 'the length of the fault')
      registry.endFault()
      if (isFiltered) await filter(`delete table inet fault${port}`)
    }
    const [result] = await Promise.all([run(), fault.length === 'for 14 s' && recover()])
    assert.ok(isFiltered || registry.hasStruck(), `no request met the fault: ${titleOf(fault)}`)
    return result
  }

  async function pull(cri: Cri, { name, old, current }: Site, signal: AbortSignal): Promise<Outcome> {
    const startedMs = performance.now()
    const result = await cri.pull(name, pullSecret, signal).catch((error: { details: string }) => error)
    const durationMs = Math.round(performance.now() - startedMs)
    if (typeof result !== 'string') return { build: 'none', durationMs, error: result.details }
    assert.ok([old, current].some(({ config }) => config.digest === result))
    return { build: result === old.config.digest ? 'old' : 'new', durationMs }
  }

  /** Moves the tag, begins the fault, and pulls with and without Starling. */
  function compareAt(site: Site, cri: Cri, delayMs: number) {
    site.registry.publish(site.current)
    return duringFault(site, async () => {
      await elapse(delayMs, 'the time between the fault and the pull')
      const [deadline, hopeless] = [AbortSignal.timeout(patienceMs), new AbortController()]
      const pulling = pull(cri, site, hopeless.signal)
      const without = await pull(control.cri, site, deadline)
      if (deadline.aborted && !mustGetOldBuild(site.fault)) hopeless.abort()
      let own = await pulling
      if (own.build === 'none' && mustGetOldBuild(site.fault) && needsRetry(site.fault))
        own = await elapse(10_000, "the kubelet's back-off").then(() => pull(cri, site, hopeless.signal))
      return { registry: site.host, control: without, own }
    })
  }

  const cleanup = undo.move()
  return {
    /** Gives both registries the fault at the same time, and returns the results of both nodes. */
    compare(fault: FaultCase) {
      const [first, second] = sites.filter((one) => one.fault === fault) as [Site, Site]
      return Promise.all([compareAt(first, puller.cri, 0), compareAt(second, holder.cri, secondPullMs)])
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

export type FaultLab = Awaited<ReturnType<typeof startFaultLab>>

/** An nftables table that refuses or drops the packets to a port. A counted fault affects the first SYNs to each address. */
function packetRules(fault: FaultCase, addresses: readonly string[], port: number): string {
  const count = countOf(fault)
  const limit = count === Infinity ? '' : `tcp flags == syn limit rate 1/day burst ${count} packets`
  const verdict = fault.how === 'dropped' ? 'drop' : 'reject with tcp reset'
  const rules = addresses.map((address) => `ip daddr ${address} tcp dport ${port} ${limit} ${verdict}\n`)
  return `table inet fault${port} {\nchain leaving {\ntype filter hook output priority 0\n${rules.join('')}}\n}\n`
}
