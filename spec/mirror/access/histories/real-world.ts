import { readFile, writeFile } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import { ContainerdClient } from '../../../../lib/adapters/stores/containerd/client.ts'
import { trustFileNames } from '../../../../lib/base/config/trust-files.ts'
import { withoutPort } from '../../../../lib/base/core/image-labels.ts'
import type { StatusView } from '../../../../lib/base/core/ops-view.ts'
import {
  besideKubelet,
  digestOnDisk,
  holdersOf,
  madeUp,
  registry,
  startLab,
} from '../../../integration/containerd-lab.ts'
import {
  pull,
  setPrivate,
  startFailingRegistry,
  startTokenRegistry,
} from '../../../integration/private-lab.ts'
import { mountDisk } from '../../../robustness/disk.ts'
import { containerdReleases } from '../../../support/containerd-release.ts'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { pullSecret } from '../../../support/upstream-registry.ts'
import type { Mode, Variant } from './model.ts'
import { byDigest, byTag, rke2Hosts, settingsOf, type World } from './run.ts'
import { untilInRealTime } from './settling.ts'

const secrets = { right: pullSecret, wrong: { ...pullSecret, password: 'wrong' }, none: undefined }
/** The lab's registry is also the endpoint of the second. */
const registries = [registry, 'second.test'] as const

/** Three containerd versions with CRI, and a TLS registry with tokens. */
export async function startRealWorld(mode: Mode, bin?: string, settings = {}) {
  await using undo = new AsyncDisposableStack()
  const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
  // Kept copies must not depend on the host's free space.
  const disk = undo.use(await tempFolder('access')).path
  await mountDisk(disk, undo)
  const lab = undo.use(
    await startLab({
      cri: true,
      envOf: besideKubelet,
      diskOf: (index) => join(disk, String(index)),
      releaseOf: (index) => releases.at(index - 1),
      configure: (config) => ({ ...config, ...settingsOf(mode, registries, settings) }),
      mirrors: [...registries, madeUp],
      ...(bin !== undefined && { bin }),
    }),
  )
  for (const { starling } of lab.nodes) {
    const file = join(starling.dir, 'certs.d', registries[1], 'hosts.toml')
    const text = await readFile(file, 'utf8')
    // The mirror's first entry, without its headers.
    const [mirror] = /^\[host\..*?(?=^\[|$(?!\n))/ms.exec(text) ?? []
    await writeFile(file, rke2Hosts(`https://${registry}/v2`, mirror))
  }
  const hosts = {
    up: undo.use(await startTokenRegistry(lab)),
    locked: undo.use(await startTokenRegistry(lab, { isLocked: true })),
    refusing: undo.use(await startFailingRegistry(lab, 401)),
    failing: undo.use(await startFailingRegistry(lab, 503)),
    unreachable: { host: `${lab.upstream.host.split(':')[0]}:9` },
  }
  const ctr = (node: number, ...words: string[]) => lab.node(node).containerd.ctr(...words)
  const collectGarbage = (node: number) => lab.node(node).containerd.collect()
  async function configure(next: Mode, variant?: Variant): Promise<void> {
    const { private: setting, ...others } = settingsOf(next, registries, settings, variant)
    await Promise.all(
      lab.nodes.map(async ({ starling }) => {
        // Only a change of `private` reveals the reload.
        if (variant !== undefined) await setPrivate(starling, [...registries], { public: undefined })
        await setPrivate(starling, setting, others)
      }),
    )
    world.mode = next
  }
  const world = {
    mode,
    registries,
    configure: (variant): Promise<void> => configure(world.mode, variant),
    async setInstalled(isInstalled) {
      await Promise.all(lab.nodes.map(({ starling }) => (isInstalled ? starling.start() : starling.stop())))
      if (isInstalled) await lab.cluster.waitWhole()
    },
    /** A build's name lacks the annotations of an archive. */
    async build(node, target) {
      const scratch = 'build.invalid/scratch:1'
      await lab.import(node, scratch, target.content)
      const client = new ContainerdClient(lab.node(node).containerd.socket)
      const { mediaType, digest, size } = target.content.root
      const image = { name: byTag(target), labels: {}, target: { mediaType, digest, size } }
      await client.change('imageCreate', { image }, 'k8s.io').finally(() => client.close())
      await ctr(node, 'images', 'rm', scratch)
    },
    async markPushed(node, { registry, repository, content }) {
      for (const digest of content.blobs.keys())
        await ctr(
          node,
          'content',
          'label',
          digest,
          `containerd.io/distribution.source.${withoutPort(registry)}=${repository}`,
        )
    },
    async forge(node, target) {
      const { starling, containerd } = lab.node(node)
      await lab.upstream.store(target.repository, target.tag, target.content)
      const options = [
        '--hosts-dir',
        join(starling.dir, 'certs.d'),
        '--user',
        `${pullSecret.username}:${pullSecret.password}`,
      ]
      await ctr(node, 'content', 'fetch', ...options, byDigest(target)).catch(() => {})
      const isStored = (await digestOnDisk(containerd, target.content.wanted)) !== undefined
      await ctr(node, 'images', 'rm', byDigest(target))
      await collectGarbage(node)
      return isStored
    },
    publish: ({ repository, tag, content }) => lab.upstream.store(repository, tag, content),
    setRegistry(state) {
      for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, hosts[state].host)
    },
    pull(node, target, isByDigest, credentials) {
      lab.upstream.forget()
      return pull(lab.node(node), (isByDigest ? byDigest : byTag)(target), secrets[credentials]).then(
        () => true,
        () => collectGarbage(node).then(() => false),
      )
    },
    backOff: () => elapse(10_000, "the kubelet's back-off"),
    downloads: () =>
      lab.upstream
        .requests()
        .flatMap(({ method, path }) =>
          method === 'GET' ? path.replace(/\?.*/, '').split('/').slice(-1) : [],
        ),
    import: (node, target) => lab.import(node, byTag(target), target.content),
    tag: async (node, source, target) =>
      void (await ctr(node, 'images', 'tag', byTag(source), byTag(target))),
    async remove(node, target, isLast) {
      // CRI also names an image by the digest of its configuration.
      await ctr(
        node,
        'images',
        'rm',
        byTag(target),
        byDigest(target),
        ...(isLast ? [target.content.parts.config] : []),
      )
      await collectGarbage(node)
    },
    async deleteBlob(node, digest) {
      await ctr(node, 'content', 'rm', digest)
      await collectGarbage(node)
      for (const { starling } of lab.nodes)
        await eventually(
          async () => !(await holdersOf(starling, digest)).includes(lab.node(node).starling.name),
        )
    },
    async restart(node) {
      await lab.node(node).starling.stop()
      await lab.node(node).starling.start()
      await lab.cluster.waitWhole()
    },
    async read(node, { registry, repository }, digest) {
      const { trustDir, registryUrl } = lab.node(node).starling
      const file = (name: keyof typeof trustFileNames) => readFile(join(trustDir, trustFileNames[name]))
      const tls = { cert: await file('clientCert'), key: await file('clientKey'), ca: await file('serverCa') }
      return new Promise((resolve, reject) => {
        const url = `${registryUrl}/v2/${repository}/blobs/${digest}?ns=${registry}`
        get(url, { ...tls, agent: false }, (response) => resolve(response.resume().statusCode === 200)).once(
          'error',
          reject,
        )
      })
    },
    images: (node) => lab.node(node).starling.ops('images'),
    summaries: async (node) => (await lab.node(node).starling.ops<StatusView>('status')).registries,
    until: untilInRealTime,
  } satisfies World
  const cleanup = undo.move()
  return Object.assign(world, {
    lab,
    /** Reloads every node with another mode. */
    setMode: (next: Mode) => configure(next),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  })
}
