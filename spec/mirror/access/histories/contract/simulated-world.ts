import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readHostsSnapshot } from '../../../../../lib/adapters/hosts-toml/hosts-snapshot.ts'
import { renderHostsToml } from '../../../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { mirrorAccess } from '../../../../../lib/adapters/hosts-toml/mirror-access.ts'
import { upstreamHosts } from '../../../../../lib/adapters/hosts-toml/upstream-hosts.ts'
import { toStoreImage } from '../../../../../lib/adapters/stores/containerd/listing.ts'
import { RegistryClient } from '../../../../../lib/adapters/upstream/registry-client.ts'
import { parseConfig } from '../../../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../../../lib/base/config/registries-file.ts'
import { accessSettings, tagRules } from '../../../../../lib/base/config/tag-policy.ts'
import { type Digest, isDigest } from '../../../../../lib/base/core/digest.ts'
import { imageLabels, pinnedLabels } from '../../../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../../../lib/base/core/image-writer.ts'
import { pluginSource } from '../../../../../lib/base/core/import-record.ts'
import { parseManifest } from '../../../../../lib/base/core/manifest.ts'
import { secondEntryHeader, secondEntryPath } from '../../../../../lib/base/core/mirror-header.ts'
import { userIdOf } from '../../../../../lib/base/core/pods.ts'
import { parseReference } from '../../../../../lib/base/core/reference.ts'
import { StandaloneHost } from '../../../../../lib/node/standalone-host.ts'
import { elapse } from '../../../../support/elapse.ts'
import { installedSettings } from '../../../../support/installed.ts'
import type { PlatformImage, TestBlob } from '../../../../support/oci-image.ts'
import { tempFolder } from '../../../../support/temp-folder.ts'
import { registries, startNodes } from '../simulated-nodes.ts'
import { SimulatedStore } from '../simulated-store.ts'
import { startVirtualTime } from '../virtual-time.ts'
import { connectInMemory, dialMs, errorOf, probeOf, replace } from './simulated-network.ts'
import type { Endpoints, Installation } from './steps.ts'
import { page, startUpstreams } from './upstreams.ts'
import type { ContractWorld } from './world.ts'

const [registry] = registries
const plan = parseRegistries(`mirrors: {${registry}: {}}`, 'registries.yaml')
/** By then, the keepers have applied a change and announced it. */
const announcedMs = 6000
const importLabels = { [imageLabels.importedFrom]: pluginSource }
const pathOf = (name: string) => `${registry}/${parseReference(name).repository}`

const settingsOf = (installation: Installation) =>
  ({
    kubernetes: installedSettings,
    hosts: {},
    'trusting-hosts': { public: { duringOutage: true } },
  })[installation]

/** Nodes in this process and in virtual time. Containerd and the import plugin are simulated by the names and labels that they write. */
export async function startSimulatedContract({
  seed = 0,
  hasSecondEntry = true,
  installation = 'kubernetes' as Installation,
} = {}): Promise<ContractWorld & AsyncDisposable> {
  const cleanup = new AsyncDisposableStack()
  const upstreams = cleanup.use(await startUpstreams())
  const dir = cleanup.use(await tempFolder('contract')).path
  const certsDir = join(dir, 'certs.d')
  await mkdir(join(certsDir, registry), { recursive: true })
  const store = { type: 'containerd', socket: join(dir, 'containerd.sock') }
  const text = JSON.stringify({ ...settingsOf(installation), certsDir, store })
  const config = parseConfig(text, 'config.yaml', { hostname: 'node' })
  const time = cleanup.use(startVirtualTime())
  const hasPods = installation === 'kubernetes'
  cleanup.use(connectInMemory(upstreams))
  // The real check examines this machine's files.
  cleanup.use(replace(StandaloneHost.prototype, 'check', async () => !hasPods))
  const mirror = { url: mirrorAccess(config).url }

  async function load(endpoints: Endpoints) {
    const file = upstreams.hostsFile(endpoints, mirror, hasSecondEntry)
    await writeFile(join(certsDir, registry, 'hosts.toml'), renderHostsToml(file, 'nothing'))
    const snapshot = await readHostsSnapshot(config)
    const rules = {
      ...accessSettings(config, () => snapshot),
      tagRules: tagRules(config, plan, () => snapshot),
    }
    // The last host is the registry itself, although its address is not the registry's name.
    const hosts = (await upstreamHosts(config, plan, registry))?.map((host) =>
      upstreams.hostAt(host.url) === 'registry' ? { ...host, namespace: undefined } : host,
    )
    return { ...config, ...rules, endpoints, file, hosts }
  }

  let settings = await load('registry')
  /** The builds that each name has had as an import, the current one last. */
  const imports = new Map<string, Digest[]>()
  const clientOf = () =>
    cleanup.use(
      new RegistryClient(async () => settings.hosts, { probe: probeOf(upstreams), clock: time.clock }),
    )
  let stopped: number | undefined
  const importedDigest = (name: string) => imports.get(name)?.at(-1)
  const nodes = cleanup.use(
    await startNodes(() => settings, dir, clientOf, { importedDigest, time, hasPods, seed }),
  )
  let stagedCount = 0

  function setName(
    store: SimulatedStore,
    name: string,
    { root }: PlatformImage,
    labels: Labels,
    annotations = {},
  ): void {
    const stored = toStoreImage('k8s.io', { name, labels, target: { ...root, annotations } })
    if (stored !== undefined) store.name(name, stored)
  }

  /** Tries each host of hosts.toml, and the last one again after a 503. */
  async function fetch(
    node: number | 'control',
    repository: string,
    reference: string,
    client: { hasCredentials: boolean; isRevoked: boolean; error?: string },
    role: 'resolve' | 'manifest' | 'blob',
  ) {
    const target = isDigest(reference)
      ? ({ kind: 'digest', repository, digest: reference } as const)
      : ({ kind: 'tag', repository, tag: reference } as const)
    const query =
      role === 'resolve'
        ? { target, head: true }
        : { target, claim: { lost: [], isManifest: role === 'manifest' } }
    const { hosts, server } = node === 'control' ? upstreams.hostsFile(settings.endpoints) : settings.file
    for (const host of [...hosts, server]) {
      const { url = '', headers = {}, capabilities = ['pull'] } = host ?? {}
      if (!capabilities.some((name) => name === 'pull')) continue
      const upstream = upstreams.hostAt(url)
      if (upstream !== undefined) {
        if (node !== 'control' && upstreams.dropsPackets(upstream))
          await elapse(dialMs.containerd, 'a connection attempt')
        const request = () => upstreams.respond(upstream, { repository, reference, ...client, role })
        const first = request()
        if (first === 408 && node !== 'control') await elapse(dialMs.containerd, 'the wait for a response')
        const found = first === 503 && host === server ? request() : first
        if (typeof found !== 'number') return found
        const manifestUrl = `${upstreams.urlOf(upstream)}/v2/${repository}/manifests/${reference}`
        const isCut = ['unreachable', 'silent'].includes(upstreams.state.registry)
        client.error = isCut
          ? `failed to do request: Head "${manifestUrl}": EOF`
          : errorOf(found, manifestUrl)
      } else if (url.startsWith(mirror.url) && node !== 'control' && node !== stopped) {
        const entry = url.endsWith(secondEntryPath) ? 'second' : secondEntryHeader in headers && 'first'
        const hasCredentials = client.hasCredentials || client.isRevoked
        const digest = await nodes
          .node(node)
          .request(registry, { ...query, ...(entry && { entry }) }, hasCredentials)
        const data = digest && nodes.running.map(({ store }) => store.data.get(digest)).find(Boolean)
        if (digest && (data || role === 'resolve')) return blobOf(digest, data ?? new Uint8Array())
      }
    }
    return undefined
  }

  const pull: ContractWorld['pull'] = async (node, name, hasSecret, { isRevoked = false, onError } = {}) => {
    const client = { hasCredentials: hasSecret && !isRevoked, isRevoked: hasSecret && isRevoked, error: '' }
    const fail = (step: string) =>
      void onError?.(`failed to pull and unpack image "${name}": ${step}: ${client.error}`)
    const store = node === 'control' ? new SimulatedStore() : nodes.node(node).store
    const { repository, tag = '', digest } = parseReference(name)
    const target = (await fetch(node, repository, digest ?? tag, client, 'resolve'))?.descriptor.digest
    if (target === undefined) return fail(`failed to resolve reference "${name}"`)
    if (target === page.descriptor.digest) {
      const claim = { lost: [], isPage: true }
      if (node !== 'control')
        await nodes
          .node(node)
          .request(registry, { target: { kind: 'digest', repository, digest: target }, claim })
      return fail('failed to unpack image')
    }
    const parts = [target]
    for (const part of parts) {
      const stored = store.data.get(part)
      const blob = stored
        ? blobOf(part, stored)
        : await fetch(node, repository, part, client, part === target ? 'manifest' : 'blob')
      if (blob === undefined) return fail('failed to copy')
      await store.write(blob, pathOf(name))
      if (part === target) parts.push(...(parseManifest(store.data.get(part) as Uint8Array)?.children ?? []))
    }
    for (const one of new Set([name, `${pathOf(name)}@${target}`])) store.name(one, { target })
    return parts[1]
  }

  async function pass(durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 1000) await nodes.pass(1000)
  }
  const announce = () => pass(announcedMs)

  async function complete(node: number, name: string, image: PlatformImage): Promise<void> {
    const { digest } = image.root
    const replaced = imports.get(name) ?? []
    imports.set(name, [...replaced, digest])
    for (const [index, { store }] of nodes.running.entries()) {
      const isHolder = index === node || index === (node + 1) % nodes.running.length
      if (isHolder || store.images.has(name)) {
        for (const blob of image.blobs.values()) await store.write(blob, pathOf(name))
        if (isHolder) setName(store, `${name}@${digest}`, image, pinnedLabels(pluginSource))
        for (const one of [`${pathOf(name)}@${digest}`, name]) setName(store, one, image, importLabels)
      }
      for (const old of replaced) if (old !== digest) store.remove(`${name}@${old}`)
    }
  }

  return {
    registry,
    upstreams,
    installation,
    async setEndpoints(endpoints) {
      settings = await load(endpoints)
    },
    pull: (node, ...rest) =>
      time.run(pull(node, ...rest)).finally(() => {
        if (node !== 'control') nodes.node(node).store.collectGarbage()
      }),
    kubelet: {
      setPod(node, pod) {
        nodes.node(node).store.pods = pod === undefined ? [] : [pod]
      },
      async rehearse(node, name, pod) {
        const { repository, tag = '', digest } = parseReference(name)
        const pulled = { registry, repository, reference: digest ?? tag }
        const found = await time.run(nodes.node(node).tags.predictPull(pulled, pod, { pods: [] }))
        return 'digest' in found ? found.digest : undefined
      },
      async recreate(namespace) {
        await pass(1000)
        nodes.namespaces.set(namespace, nodes.clock.wallMs())
      },
      present(node, name) {
        const { images, blobs } = nodes.node(node).store
        const target = images.get(name)?.target
        return target && blobs.get(target)?.children?.[0]
      },
    },
    async run(node, image) {
      const atMs = nodes.clock.wallMs()
      const [user] = nodes
        .node(node)
        .store.pods.map((pod) => ({ id: userIdOf(pod), repositories: [pathOf(image)] }))
      const started = [{ namespace: 'k8s.io', image, user, sinceMs: atMs, lastUsedMs: atMs }]
      nodes.node(node).keep?.used({ current: [], started, collected: { namespace: 'k8s.io', pinned: [] } })
      await announce()
    },
    async fillDisk(node) {
      for (const [index, { store }] of nodes.running.entries()) store.isFull = index === node
      await announce()
    },
    async evict(node, { root }) {
      const { store } = nodes.node(node)
      for (const { name, target } of [...store.images.values()])
        if (target === root.digest) store.remove(name)
      store.collectGarbage()
    },
    async import(node, name, image, outcome) {
      const { store } = nodes.node(node)
      const staged = `${pathOf(name)}:starling-staged-${stagedCount++}@${image.root.digest}`
      for (const blob of image.blobs.values()) await store.write(blob)
      setName(store, staged, image, importLabels)
      await nodes.pass(1000)
      if (outcome === 'completed') await complete(node, name, image)
      if (outcome !== 'interrupted') store.remove(staged)
      store.collectGarbage()
    },
    async remove(name) {
      const digests = imports.get(name) ?? []
      imports.delete(name)
      for (const { store } of nodes.running) {
        const builds = new Set([...digests, store.images.get(name)?.target ?? []].flat())
        for (const one of [name, ...digests.map((digest) => `${name}@${digest}`)]) store.remove(one)
        // Another tag keeps the name by digest, with its labels.
        for (const digest of builds)
          if (
            !store.images
              .values()
              .some((one) => one.target === digest && one.name.startsWith(`${pathOf(name)}:`))
          )
            store.remove(`${pathOf(name)}@${digest}`)
        store.collectGarbage()
      }
    },
    async load(node, name, image, by) {
      const { store } = nodes.node(node)
      const annotations = { 'io.containerd.image.name': name }
      const write = async () => {
        for (const blob of image.blobs.values()) await store.write(blob)
        setName(store, name, image, {}, annotations)
        if (by === 'k3s') setName(store, name, image, { 'io.cattle.k3s.pinned': 'pinned' }, annotations)
        if (by === 'earlier') await rm(join(dir, nodes.node(node).peerId, 'tag-notes'))
      }
      await (by === 'earlier' ? nodes.restart(node, write) : write())
    },
    async unload(node, name) {
      nodes.node(node).store.remove(name)
      nodes.node(node).store.collectGarbage()
    },
    restart: (node, whileStopped) =>
      nodes.restart(node, async () => {
        stopped = node
        await whileStopped?.()
        stopped = undefined
      }),
    images: async (node) => (await time.run(nodes.node(node).views.listImages({}))).items,
    explain: (node, name) => time.run(nodes.node(node).explain(name)),
    async declare(isDown) {
      await nodes.node(0).declare?.({ registry, forMs: isDown ? 3_600_000 : 0 })
      await announce()
    },
    pass,
    until: nodes.until,
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

function blobOf(digest: Digest, data: Uint8Array): TestBlob {
  return {
    descriptor: { mediaType: '', digest, size: data.length },
    async *bytes() {
      yield data
    },
  }
}
