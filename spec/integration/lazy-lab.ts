import type { ChildProcess } from 'node:child_process'
import { closeSync, existsSync, openSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse, stringify } from 'smol-toml'
import { parse as parseYaml, stringify as stringifyYaml } from 'yaml'
import { criPlugins } from '../../lib/adapters/containerd-config/cri-settings.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import { containerdVersion, fastestSnapshotter } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import type { TestImage } from '../support/oci-image.ts'
import { endBy, runOrFail, startOwned } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { skipWithoutSoci, sociDir } from '../support/soci.ts'
import { type Lab, type LabNode, madeUp, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'

export const plainMirror = '127.0.0.1:5004'

/** For the `skip` option of the tests. */
export async function skipLazyLab(): Promise<string | false> {
  const missing = skipLab || skipWithoutNamespaces() || skipWithout('runc', 'unshare', 'nsenter')
  if (missing) return missing
  if (fastestSnapshotter() !== 'overlayfs') return 'needs overlayfs'
  return (await containerdVersion())[0] < 2 ? 'needs containerd 2' : skipWithoutSoci()
}

/** A holder, and a reader that can run containers from SOCI. */
export interface LazyLab extends AsyncDisposable {
  readonly lab: Lab
  readonly network: CuttableNetwork
  readonly holder: LabNode
  readonly reader: LabNode
  /** Pushes an image with a SOCI index, and stores it on the holder. Returns its name once a running holder has announced it. */
  publish(target: string, image: TestImage): Promise<string>
  /** Restarts the reader's containerd with these settings of CRI. */
  useSettings(images: object): Promise<void>
  /** Starts SOCI on the reader with the manual's settings and an empty cache, and makes CRI use it. Returns its process ID. */
  useSoci(): Promise<number>
  /** Restarts the reader's Starling with this `transfer` section. */
  useTransfer(transfer: object): Promise<void>
}

/**
 * Gives the nodes network namespaces and one mount namespace with an empty /var/lib. SOCI has a fixed path there, and the
 * mounts of its containers disappear with the namespace.
 */
async function isolatedNetwork(undo: AsyncDisposableStack): Promise<CuttableNetwork> {
  const network = undo.use(await namespaceNetwork(2))
  const script = 'mount -t tmpfs none /var/lib && mkdir /var/lib/soci-snapshotter-grpc && exec sleep 3600'
  const keeper = startOwned('unshare', ['--mount', 'sh', '-c', script], { stdio: 'ignore' })
  undo.defer(() => endBy(keeper, 'SIGKILL'))
  await eventually(async () => (await readFile(`/proc/${keeper.pid}/comm`, 'utf8')) === 'sleep\n')
  const enter = ['--mount', `--target=${keeper.pid}`]
  return {
    ...network,
    commandFor: (index, file, args) => network.commandFor(index, 'nsenter', [...enter, file, ...args]),
  }
}

export async function startLazyLab(config: object = {}): Promise<LazyLab> {
  await using undo = new AsyncDisposableStack()
  const network = await isolatedNetwork(undo)
  const lab = undo.use(
    await startLab({
      nodes: 2,
      network,
      cri: true,
      snapshotter: 'overlayfs',
      mirrors: [registry, madeUp],
      configure: (base) => ({
        ...base,
        ...config,
        registry: { ...(base.registry as object), plainListen: plainMirror },
      }),
    }),
  )
  const [holder, reader] = [lab.node(0), lab.node(1)]
  const env = { ...process.env, HTTPS_PROXY: lab.proxy.url, SSL_CERT_FILE: join(lab.cluster.dir, 'ca.crt') }
  const original = await readFile(reader.containerd.configFile, 'utf8')
  const socket = join(reader.starling.dir, 'soci.sock')
  let daemon: ChildProcess | undefined
  undo.defer(() => daemon && endBy(daemon, 'SIGKILL'))
  const cleanup = undo.move()

  async function soci(...args: readonly string[]): Promise<void> {
    const flags = ['--address', holder.containerd.socket, '--namespace', 'k8s.io']
    const [file, ...words] = network.commandFor(0, join(sociDir, 'soci'), [...flags, ...args])
    await runOrFail(file, words, { env })
  }

  async function useSettings(images: object): Promise<void> {
    const settings = parse(original) as { plugins: Record<string, object> }
    Object.assign(settings.plugins[criPlugins.images] ?? {}, images)
    const proxies = existsSync(socket)
      ? { proxy_plugins: { soci: { type: 'snapshot', address: socket } } }
      : {}
    await writeFile(reader.containerd.configFile, stringify({ ...settings, ...proxies }))
    await reader.containerd.restart()
    await eventually(
      async () => (await reader.starling.ops<StatusView>('status')).store.state === 'connected',
      { timeoutMs: 30_000 },
    )
  }

  return {
    lab,
    network,
    holder,
    reader,
    useSettings,
    async publish(target, image) {
      const name = `${registry}/${target}`
      const [repository = '', tag = ''] = target.split(':')
      await lab.upstream.store(repository, tag, image)
      await lab.fetch(0, name)
      await soci('create', '--min-layer-size', '0', '--span-size', String(2 ** 20), name)
      await soci('push', name)
      if (holder.starling.running) await waitHolders(reader.starling, name, [holder.starling.name])
      return name
    },
    async useSoci() {
      const { dir } = reader.starling
      if (daemon !== undefined) await endBy(daemon, 'SIGKILL')
      await rm(socket, { force: true })
      const retries = { max_retries: 30, max_wait_msec: 1000 }
      const settings = {
        blob: retries,
        background_fetch: { disable: true },
        resolver: { host: { [registry]: { mirrors: [{ host: plainMirror }] } } },
      }
      await writeFile(join(dir, 'soci.toml'), stringify(settings))
      const flags = [
        '--address',
        socket,
        '--root',
        await mkdtemp(join(dir, 'soci-')),
        '--config',
        join(dir, 'soci.toml'),
      ]
      const [file, ...words] = network.commandFor(1, join(sociDir, 'soci-snapshotter-grpc'), flags)
      const log = openSync(join(dir, 'soci.log'), 'a')
      daemon = startOwned(file, words, { env, stdio: ['ignore', log, log] })
      closeSync(log)
      await eventually(() => existsSync(socket), { timeoutMs: 30_000, what: 'SOCI listens' })
      await useSettings({ snapshotter: 'soci', disable_snapshot_annotations: false })
      return daemon.pid ?? 0
    },
    async useTransfer(transfer) {
      const { starling } = reader
      await starling.stop()
      const before = parseYaml(await readFile(starling.configFile, 'utf8')) as object
      await writeFile(starling.configFile, stringifyYaml({ ...before, transfer }))
      await starling.start()
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
