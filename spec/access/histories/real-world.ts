import { readFile } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import { trustFileNames } from '../../../lib/config/trust-files.ts'
import type { StatusView } from '../../../lib/core/ops-view.ts'
import { holdersOf, registry, startLab } from '../../integration/containerd-lab.ts'
import { pull, setPrivate, startFailingRegistry, startTokenRegistry } from '../../integration/private-lab.ts'
import { containerdReleases } from '../../support/containerd-release.ts'
import { eventually } from '../../support/eventually.ts'
import { pullSecret } from '../../support/upstream-registry.ts'
import type { Mode } from './model.ts'
import { settingsOf, type Target, type World } from './run.ts'

const secrets = { right: pullSecret, wrong: { ...pullSecret, password: 'wrong' }, none: undefined }
const byTag = ({ repository, tag }: Target) => `${registry}/${repository}:${tag}`
const byDigest = ({ repository, content }: Target) => `${registry}/${repository}@${content.root.digest}`

/** Three containerd versions with CRI, and a TLS registry with tokens. */
export async function startRealWorld(mode: Mode, bin?: string) {
  await using undo = new AsyncDisposableStack()
  const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
  const lab = undo.use(
    await startLab({
      cri: true,
      releaseOf: (index) => releases.at(index - 1),
      configure: (config) => ({ ...config, ...settingsOf(mode, registry) }),
      ...(bin !== undefined && { bin }),
    }),
  )
  const hosts = {
    up: undo.use(await startTokenRegistry(lab)),
    locked: undo.use(await startTokenRegistry(lab, { isLocked: true })),
    refusing: undo.use(await startFailingRegistry(lab, 401)),
    failing: undo.use(await startFailingRegistry(lab, 503)),
    unreachable: { host: `${lab.upstream.host.split(':')[0]}:9` },
  }
  const ctr = (node: number, ...words: string[]) => lab.node(node).containerd.ctr(...words)
  async function collectGarbage(node: number): Promise<void> {
    await ctr(node, 'leases', 'create', '--id', 'collect')
    await ctr(node, 'leases', 'rm', '--sync', 'collect')
  }
  const world = {
    mode,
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
    downloads: () =>
      lab.upstream
        .requests()
        .flatMap(({ method, path }) => (method === 'GET' ? path.split('/').slice(-1) : [])),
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
    async read(node, repository, digest) {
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
    summary: async (node) =>
      (await lab.node(node).starling.ops<StatusView>('status')).registries.find(
        (one) => one.registry === registry,
      ),
    until: (condition, timeoutMs) =>
      eventually(condition, { timeoutMs, intervalMs: 150 }).then(
        () => true,
        () => false,
      ),
  } satisfies World
  const cleanup = undo.move()
  return Object.assign(world, {
    lab,
    /** Reloads every node with another mode. */
    async setMode(next: Mode) {
      const { private: setting, ...others } = settingsOf(next, registry)
      for (const { starling } of lab.nodes)
        await setPrivate(starling, setting, { public: undefined, ...others })
      world.mode = next
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  })
}
