import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import { systemErrorCode } from '../../lib/base/core/errors.ts'
import type { StatusView, WhereView } from '../../lib/base/core/ops-view.ts'
import { type ClusterNetwork, reserveAddress } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type Cluster, type ClusterOptions, createCluster } from '../support/cluster.ts'
import { type ConnectProxy, startConnectProxy } from '../support/connect-proxy.ts'
import { containerdAvailable, startContainerd, type TestContainerd } from '../support/containerd.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import type { PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import type { TestImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { makeTestAuthority, makeTestCluster } from '../support/test-trust.ts'
import { startTokenService } from '../support/token-service.ts'
import {
  pullSecret,
  type RegistryKind,
  startUpstreamRegistry,
  type UpstreamRegistry,
} from '../support/upstream-registry.ts'

/** The name of the upstream registry, and the name of a registry that does not exist. */
export const registry = 'upstream.test:5000'
export const madeUp = 'made-up.test'

/** For the `skip` option of the tests. */
export const skipLab: string | false =
  containerdAvailable() ?? skipWithout('root', 'containerd', 'ctr', 'docker-registry', 'skopeo')

/** A node of the lab: Starling and its containerd. */
export interface LabNode {
  readonly starling: ClusterNode
  readonly containerd: TestContainerd
  /** The credentials that the registry requires, if any. */
  readonly pullSecret?: PullSecret
}

/**
 * Containerd instances with one Starling each, and Debian's docker-registry as upstream. As in production, `starling
 * configure` writes hosts.toml and upstream uses TLS. Its name, `upstream.test:5000`, is routed through `HTTPS_PROXY`,
 * which Go bypasses for loopback addresses such as the mirror's. `SSL_CERT_FILE` makes its CA trusted.
 */
export interface Lab extends AsyncDisposable {
  readonly cluster: Cluster
  readonly nodes: readonly LabNode[]
  readonly upstream: UpstreamRegistry
  readonly proxy: ConnectProxy
  /** @throws Error if there is no such node */
  node(index: number): LabNode
  /** Pushes an image to upstream as `repository:tag` of `registry`. */
  push(target: string, image: TestImage): Promise<void>
  /** Makes upstream respond to this node only with the given status, until `admit`. */
  answerWith(node: LabNode, status: number): Promise<void>
  admit(node: LabNode): void
  /** `ctr images import` under a name. */
  import(index: number, name: string, image: TestImage): Promise<void>
  /** `ctr content fetch` through hosts.toml: a pull that does not unpack, for large images. */
  fetch(index: number, name: string): Promise<void>
}

/** Writes a CA, and a certificate that is valid for `registry` and for `address`. */
export async function writeRegistryCertificates(dir: string, address: string) {
  const [host] = registry.split(':')
  const authority = await makeTestAuthority()
  const credentials = await makeTestCluster({
    authority,
    nodes: [{ name: host ?? '', addresses: [address] }],
  })
  const { serving, serverCaPem } = [...credentials.values()][0] ?? {}
  const files = { ca: join(dir, 'ca.crt'), cert: join(dir, 'tls.crt'), key: join(dir, 'tls.key') }
  await writeFile(files.ca, serverCaPem ?? '')
  await writeFile(files.cert, serving?.certPem ?? '')
  await writeFile(files.key, serving?.keyPem ?? '', { mode: 0o600 })
  return { caFile: files.ca, tls: { certFile: files.cert, keyFile: files.key }, serving }
}

/**
 * Starts a TLS registry with those certificates.
 * @param isProxied the token realm then needs the proxy too, because the destination policy forbids a direct step to its address
 */
export async function startUpstream(
  dir: string,
  address: string,
  kind: RegistryKind = 'open',
  isProxied = false,
) {
  const [name, port] = registry.split(':')
  const { caFile, tls, serving } = await writeRegistryCertificates(dir, address)
  const auth = kind === 'token' && {
    tokenService: await startTokenService({ address, ...(isProxied && { name }), tls, user: pullSecret }),
  }
  const upstream = await startUpstreamRegistry({
    dir: join(dir, 'up'),
    address,
    port: Number(port),
    tls,
    ...auth,
  })
  const refuser = (status: number): Server =>
    createServer({ cert: serving?.certPem, key: serving?.keyPem }, (_request, response) => {
      response.writeHead(status, { 'content-type': 'application/json' }).end('{"errors":[]}')
    })
  return { upstream, caFile, refuser, sideRoutes: auth ? auth.tokenService.routes : {} }
}

/** Waits until a node has reconnected to its restarted containerd. */
export async function waitStore(starling: ClusterNode): Promise<void> {
  if (!starling.running) return
  const isBack = async () => (await starling.ops<StatusView>('status')).store.state === 'connected'
  await eventually(isBack, { timeoutMs: 20_000, what: `${starling.name} is at its containerd` })
}

/** Starts the lab, with three nodes by default, and runs `starling configure` on each. */
export async function startLab(
  options: Partial<
    Pick<
      ClusterOptions,
      'zoneOf' | 'nodes' | 'started' | 'settings' | 'configure' | 'logLevel' | 'bin' | 'mirrors'
    >
  > & {
    bytesPerSecond?: number
    /** Default: loopback addresses. */
    network?: ClusterNetwork
    /** Enables containerd's CRI plugin. */
    cri?: boolean
    /** With `cri`, containerd already reads the hosts.toml files, and discards layers after unpacking. */
    discardsLayers?: boolean
    sandboxImage?: string
    /** The proxy user of every Starling, so that a test can cut Starling off without affecting containerd. */
    starlingProxyUser?: string
    /** Default: open. Of the pull functions, only `kubeletPull` sends the credentials of a token registry. */
    registryKind?: RegistryKind
    /** Additional environment variables for a node's Starling and containerd. */
    envOf?: (index: number) => Readonly<Record<string, string>> | undefined
    /** The directory for a node's containerd and Starling's data. */
    diskOf?: (index: number) => string | undefined
    pullTimeoutMs?: number
    snapshotter?: 'native' | 'overlayfs'
    /** The containerd version of each node. Default: the newest available. */
    releaseOf?: (index: number) => ContainerdRelease | undefined
  } = {},
): Promise<Lab> {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('lab')).path
  const { network } = options
  const address = network?.hostAddress ?? reserveAddress()
  const { upstream, caFile, refuser, sideRoutes } = await startUpstream(
    dir,
    address,
    options.registryKind,
    true,
  )
  undo.use(upstream)
  const { bytesPerSecond = Number.POSITIVE_INFINITY, ...clusterOptions } = options
  const routes = { [registry]: upstream.host }
  const proxy = undo.use(await startConnectProxy({ address, routes, sideRoutes, bytesPerSecond }))
  const containerds: TestContainerd[] = []
  // Containerd and Starling's reachability probe use the same proxy.
  const proxyOf = ({ name }: { readonly name: string }) => ({
    HTTPS_PROXY: proxy.url.replace('//', `//${name}@`),
    NO_PROXY: '10.0.0.0/8',
    NODE_EXTRA_CA_CERTS: caFile,
  })
  undo.defer(async () => {
    await Promise.all(containerds.map((containerd) => containerd.kill()))
  })
  const cluster = undo.use(
    await createCluster({
      nodes: 3,
      ...clusterOptions,
      dir,
      mirrors: options.mirrors ?? [registry, madeUp],
      envOf: ({ name, index }) => ({
        ...proxyOf({ name: options.starlingProxyUser ?? name }),
        ...options.envOf?.(index),
      }),
      configure(config, place) {
        const disk = options.diskOf?.(place.index)
        const placed = disk === undefined ? config : { ...config, dataDir: join(disk, 'data') }
        return options.configure?.(placed, place) ?? placed
      },
      async store(place) {
        const certsDir = join(place.dir, 'certs.d')
        const env = { ...proxyOf(place), SSL_CERT_FILE: caFile, ...options.envOf?.(place.index) }
        const dir = join(options.diskOf?.(place.index) ?? place.dir, 'cd')
        const release = options.releaseOf?.(place.index)
        const inside = network?.commandFor.bind(network, place.index)
        const more = {
          ...(inside === undefined ? {} : { inside }),
          ...(release === undefined ? {} : { release }),
          snapshotter: options.snapshotter ?? 'native',
          ...(options.cri === true
            ? {
                cri: {
                  ...(options.sandboxImage && { sandboxImage: options.sandboxImage }),
                  ...(options.discardsLayers && { discardsLayers: true, certsDir }),
                },
              }
            : {}),
          ...(options.pullTimeoutMs === undefined ? {} : { pullTimeoutMs: options.pullTimeoutMs }),
        }
        const containerd = await startContainerd({ dir, certsDir, env, ...more })
        containerds[place.index] = containerd
        return { type: 'containerd', socket: containerd.socket }
      },
    }),
  )
  const nodes = cluster.nodes.map((starling, index) => {
    const containerd = containerds[index]
    if (containerd === undefined) throw new Error(`${starling.name} has no containerd`)
    return { starling, containerd, ...(options.registryKind === 'token' && { pullSecret }) }
  })
  const configuring = nodes.map(async ({ starling, containerd }) => {
    const configure = [starlingBin, 'configure', '--config', starling.configFile]
    if (options.cri !== true || options.discardsLayers) await runOrFail(process.execPath, configure)
    else {
      // As in the README, only this command sets containerd's config_path.
      const settings = ['--containerd', '--containerd-config', containerd.configFile]
      await runOrFail(process.execPath, [...configure, ...settings])
      await containerd.restart()
      await waitStore(starling)
    }
  })
  // After a failure, no containerd may restart once the cleanup has begun.
  await Promise.allSettled(configuring)
  await Promise.all(configuring)
  const cleanup = undo.move()
  const node = (index: number): LabNode => {
    const found = nodes[index]
    if (found === undefined) throw new Error(`there is no node ${index} in this lab`)
    return found
  }
  let files = 0
  return {
    cluster,
    nodes,
    upstream,
    proxy,
    node,
    async push(target, image) {
      const colon = target.lastIndexOf(':')
      await upstream.store(target.slice(0, colon), target.slice(colon + 1), image)
    },
    async answerWith({ starling }, status) {
      const server = refuser(status).listen(0, address).unref()
      cleanup.defer(() => void server.close().closeAllConnections())
      await once(server, 'listening')
      const { port } = server.address() as AddressInfo
      proxy.redirect(starling.name, `${address}:${port}`)
    },
    admit: ({ starling }) => proxy.admit(starling.name),
    async import(index, name, image) {
      const archive = join(dir, `archive-${++files}.tar`)
      await writeOciArchive(archive, [{ name, image }])
      await node(index).containerd.ctr('images', 'import', '--no-unpack', '--all-platforms', archive)
      await rm(archive)
    },
    async fetch(index, name) {
      const { starling, containerd } = node(index)
      await containerd.ctr('content', 'fetch', '--hosts-dir', join(starling.dir, 'certs.d'), name)
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

export const blobFile = (containerd: TestContainerd, digest: Digest) =>
  join(containerd.contentPath, 'blobs', 'sha256', digestHex(digest))

/**
 * The SHA-256 of a blob's file in containerd's content store, or of its first `sizeBytes` bytes. Undefined if the file
 * does not exist.
 */
export async function digestOnDisk(
  containerd: TestContainerd,
  digest: Digest,
  sizeBytes = Number.MAX_SAFE_INTEGER,
): Promise<string | undefined> {
  const hash = createHash('sha256')
  const file = createReadStream(blobFile(containerd, digest), {
    end: sizeBytes - 1,
    highWaterMark: 2 ** 20,
  })
  try {
    await pipeline(file, hash)
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return undefined
    throw error
  }
  return `sha256:${hash.digest('hex')}`
}

/** The bytes that containerd has downloaded so far for a blob, or 0 if no download is in progress. */
export async function ingestedBytes(containerd: TestContainerd, digest: Digest): Promise<number> {
  const ingests = join(containerd.contentPath, 'ingest')
  for (const folder of await readdir(ingests).catch(() => [])) {
    const ref = await readFile(join(ingests, folder, 'ref'), 'utf8').catch(() => '')
    if (!ref.endsWith(digestHex(digest))) continue
    return (await stat(join(ingests, folder, 'data')).catch(() => undefined))?.size ?? 0
  }
  return 0
}

/**
 * Waits until containerd has discarded a failed download, which it would otherwise verify again. It schedules garbage collection
 * at 50 times the length of earlier ones, which can be minutes on a busy machine, so this triggers one. A lease still protects its data.
 */
export async function discardDownload(containerd: TestContainerd, digest: Digest): Promise<void> {
  const isDiscarded = async () => {
    if ((await ingestedBytes(containerd, digest)) === 0) return true
    await containerd.collect()
    return false
  }
  await eventually(isDiscarded, { what: 'containerd discards the download', timeoutMs: 40_000 })
}

/** The digests of an image's blobs that are missing or corrupt in containerd's content store. */
export async function wrongBlobs(containerd: TestContainerd, image: TestImage): Promise<Digest[]> {
  const wrong: Digest[] = []
  for (const digest of image.blobs.keys()) {
    if ((await digestOnDisk(containerd, digest)) !== digest) wrong.push(digest)
  }
  return wrong
}

/** The sorted names of the live holders of a digest or reference, as seen by `node`. */
export async function holdersOf(node: ClusterNode, query: string): Promise<string[]> {
  const where = await node.ops<WhereView>(`where/${query}`)
  return where.holders
    .filter((holder) => holder.state === 'alive')
    .map((holder) => holder.name)
    .sort()
}

/** Waits until a node sees exactly these holders for a digest or reference. */
export async function waitHolders(
  node: ClusterNode,
  query: string,
  names: readonly string[],
  timeoutMs = 40_000,
): Promise<void> {
  const wanted = [...names].sort().join()
  let known = ''
  const check = async () => {
    known = (await holdersOf(node, query)).join()
    return known === wanted
  }
  const what = `${node.name} knows [${wanted}] as the holders of ${query}`
  await eventually(check, { timeoutMs, what }).catch((error: unknown) => {
    throw new Error(`${String(error)}; it knows [${known}]`, { cause: error })
  })
}

/** For `envOf`, if a test plays the kubelet. In a container, Starling cannot tell that its host has none. */
export const besideKubelet = () => ({ container: 'lab' })
