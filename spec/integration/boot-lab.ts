// A cluster whose second node serves new nodes, and machines that have containerd but no Starling.

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { BootData, BootKey } from '../../lib/cluster/trust/boot-keys.ts'
import { createBootKeys, writeBootFiles, writeBootHosts } from '../support/boot-entry.ts'
import { namespaceNetwork } from '../support/cluster/namespaces.ts'
import { startContainerd } from '../support/containerd.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { defaultModes } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { registry, startLab } from './containerd-lab.ts'
import { pull, startTokenRegistry, type TokenRegistryOptions } from './private-lab.ts'
import { isVerified, outlook, sees } from './private-nodes.ts'

export const bootPort = 5005
export const waiting = { timeoutMs: 60_000, intervalMs: 100 }

export type BootLab = Awaited<ReturnType<typeof startBootLab>>
export type NewNode = Awaited<ReturnType<BootLab['addNewNode']>>

/** The registry serves the repositories under `open/` anonymously. */
export async function startBootLab(maxNewNodes: number) {
  await using undo = new AsyncDisposableStack()
  const network = undo.use(await namespaceNetwork(2 + maxNewNodes))
  const lab = undo.use(
    await startLab({
      nodes: 2,
      cri: true,
      network,
      configure: (config, { index, dir }) => ({
        ...config,
        ...defaultModes,
        ...(index === 1 && { boot: { port: bootPort, dir: join(dir, 'boot') } }),
      }),
    }),
  )
  const [holder, serving] = [lab.node(0), lab.node(1)]
  let intercept: TokenRegistryOptions['intercept']
  const front = undo.use(await startTokenRegistry(lab, { intercept: async (path) => intercept?.(path) }))
  for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
  const openings = async () =>
    (await readFile(serving.starling.logFile, 'utf8')).split('new nodes are served').length

  /** Changes the files of the serving node, and waits until it has read them. */
  async function install(data: BootData): Promise<void> {
    const before = await openings()
    await writeBootFiles(join(serving.starling.dir, 'boot'), data)
    await eventually(async () => (await openings()) > before, waiting)
  }

  /** The registry responds with the returned status, if there is one, until the result is disposed. */
  function respondWith(next: typeof intercept): Disposable {
    intercept = next
    return {
      [Symbol.dispose]() {
        intercept = undefined
      },
    }
  }

  const keys = await createBootKeys([serving.starling.address, holder.starling.address])
  await install(keys.data)
  const cleanup = undo.move()
  let [images, machines] = [0, 0]

  /** Pushes a new image, which a node then pulls. */
  async function hold(owner: 'open' | 'team', layerBytes = [300_000], node = holder) {
    const repository = `${owner}/app-${++images}`
    const layers = layerBytes.map((sizeBytes) => ({ sizeBytes, gzip: 'stored' }) as const)
    const image = await buildImage({ seed: repository, layers })
    const name = `${registry}/${repository}:1`
    await lab.push(`${repository}:1`, image)
    await pull(node, name, pullSecret)
    const sizeBytes = layerBytes.reduce((sum, bytes) => sum + bytes)
    return {
      ...image,
      name,
      repository,
      sizeBytes,
      byDigest: `${registry}/${repository}@${image.root.digest}`,
    }
  }

  return {
    lab,
    network,
    holder,
    serving,
    keys,
    install,
    /** The registry responds 503 until the result is disposed. */
    outage: () => respondWith(async () => 503),
    respondWith,
    /** The proxy refuses these machines until the result is disposed. */
    cutOff(...names: readonly string[]): Disposable {
      for (const name of names) lab.proxy.refuse(name)
      return {
        [Symbol.dispose]() {
          for (const name of names) {
            lab.proxy.admit(name)
            lab.proxy.redirect(name, front.host)
          }
        },
      }
    },
    hold,
    /** Like `hold`, and waits until the serving node knows the image. */
    async seed(owner: 'open' | 'team', layerBytes = [300_000], node = holder) {
      const image = await hold(owner, layerBytes, node)
      await sees(serving, image.name, node)
      if (owner === 'open')
        await eventually(async () => (await outlook(serving, image.name)) === 'public', waiting)
      // The holder requests the image in the background, and that request must not meet the fault of a later test.
      else await eventually(() => isVerified(node, image.name), waiting)
      return image
    },
    /** Starts a containerd in a network namespace of its own. Later machines reuse the namespaces. */
    async addNewNode(release: ContainerdRelease, progressTimeout?: string, otherEnv = {}) {
      const [name, index] = [`new-${++machines}`, 2 + (machines % maxNewNodes)]
      const dir = join(lab.cluster.dir, name)
      const certsDir = join(dir, 'certs.d')
      const env = {
        HTTPS_PROXY: lab.proxy.url.replace('//', `//${name}@`),
        NO_PROXY: '10.0.0.0/8',
        SSL_CERT_FILE: join(lab.cluster.dir, 'ca.crt'),
        ...otherEnv,
      }
      const inside = network.commandFor.bind(network, index)
      const containerd = await startContainerd({ dir, env, inside, release, cri: { certsDir } })
      cleanup.defer(() => containerd.kill())
      if (progressTimeout !== undefined) {
        const text = await readFile(containerd.configFile, 'utf8')
        const section = release.series.startsWith('1.') ? 'grpc.v1.cri"]' : 'cri.v1.images"]'
        await writeFile(
          containerd.configFile,
          text.replace(section, `$&\nimage_pull_progress_timeout = "${progressTimeout}"`),
        )
        await containerd.restart()
      }
      lab.proxy.redirect(name, front.host)
      const useEntry = (key: BootKey, address = `${serving.starling.address}:${bootPort}`) =>
        writeBootHosts(join(certsDir, '_default'), '', address, key)
      await useEntry(keys.full)
      return {
        name,
        containerd,
        useEntry,
        /** Pulls through CRI. `registryBytes` includes the TLS handshakes and tokens. */
        async pull(reference: string, secret?: PullSecret) {
          using cri = openCri(containerd.socket, 480_000)
          const [bytesBefore, startedMs] = [lab.proxy.bytesOf(name), performance.now()]
          const id = await cri.pull(reference, secret)
          return {
            id,
            registryBytes: lab.proxy.bytesOf(name) - bytesBefore,
            tookMs: performance.now() - startedMs,
          }
        },
        [Symbol.asyncDispose]: () => containerd.kill(),
      }
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
