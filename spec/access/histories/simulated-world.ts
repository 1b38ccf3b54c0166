import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { parseConfig } from '../../../lib/config/config-file.ts'
import type { Digest } from '../../../lib/core/digest.ts'
import { isManifestMediaType, mediaTypes } from '../../../lib/core/media-types.ts'
import { RegistryClient } from '../../../lib/upstream/registry-client.ts'
import type { TestBlob } from '../../support/oci-image.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import type { Credentials, Mode, RegistryState } from './model.ts'
import { settingsOf, type Target, type World } from './run.ts'
import { registry, startNodes } from './simulated-nodes.ts'

const byTag = ({ repository, tag }: Target) => `${registry}/${repository}:${tag}`
const byDigest = ({ repository, content }: Target) => `${registry}/${repository}@${content.root.digest}`

/** Nodes in this process, with a simulated containerd and registry. */
export async function startSimulatedWorld(mode: Mode): Promise<World & AsyncDisposable> {
  const cleanup = new AsyncDisposableStack()
  /** The digest of each `repository reference`. */
  const published = new Map<string, Digest>()
  const downloads: Digest[] = []
  let state: RegistryState = 'up'

  function statusOf(repository: string, reference: string, credentials: Credentials): number {
    if (state === 'failing' || state === 'unreachable') return 503
    const isAnonymous = credentials === 'none' && state === 'up' && repository.startsWith('open/')
    if (state === 'refusing' || !(isAnonymous || credentials === 'right')) return 401
    return published.has(`${repository} ${reference}`) ? 200 : 404
  }

  const server = createServer(({ url = '', socket }, response) => {
    if (state === 'unreachable') return void socket.destroy()
    const [, repository = '', reference = ''] = /^\/v2\/(.+)\/\w+\/(.+)$/.exec(url) ?? []
    response.writeHead(statusOf(repository, reference, 'none'), {
      'content-type': mediaTypes.ociManifest,
      'content-length': 0,
      'docker-content-digest': published.get(`${repository} ${reference}`) ?? '',
    })
    response.end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanup.defer(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v2`
  const client = cleanup.use(new RegistryClient(async () => [{ url }]))
  const config = parseConfig(JSON.stringify(settingsOf(mode, registry)), 'config.yaml', { hostname: 'node' })
  const nodes = cleanup.use(await startNodes(config, cleanup.use(await tempFolder('histories')).path, client))

  const pull: World['pull'] = async (index, target, isByDigest, credentials) => {
    const { request, store } = nodes.node(index)
    const { repository, tag, content } = target
    const { root, platform } = content
    const named = (digest: Digest) => ({ kind: 'digest', repository, digest }) as const
    const isResolved = await request({
      head: true,
      target: isByDigest ? named(root.digest) : { kind: 'tag', repository, tag },
    })
    if (!isResolved && statusOf(repository, isByDigest ? root.digest : tag, credentials) !== 200) return false
    for (const { digest, mediaType } of [root, platform.root, platform.config, ...platform.layers]) {
      if (store.unpacked.has(digest)) continue
      const claim = { lost: [], isManifest: isManifestMediaType(mediaType) }
      if (!store.blobs.has(digest) && !(await request({ target: named(digest), claim }))) {
        if (statusOf(repository, digest, credentials) !== 200) return false
        downloads.push(digest)
      }
      await store.write(content.blobs.get(digest) as TestBlob, `${registry}/${repository}`)
    }
    for (const { digest } of platform.layers) store.unpacked.add(digest)
    for (const name of [...(isByDigest ? [] : [byTag(target)]), byDigest(target)])
      store.name(name, { target: root.digest })
    return true
  }

  return {
    mode,
    async publish({ repository, tag, content }) {
      published.set(`${repository} ${tag}`, content.root.digest)
      for (const digest of content.blobs.keys()) published.set(`${repository} ${digest}`, digest)
    },
    setRegistry(next) {
      state = next
    },
    pull(node, ...rest) {
      downloads.length = 0
      return pull(node, ...rest).finally(() => nodes.node(node).store.collectGarbage())
    },
    downloads: () => downloads,
    async import(node, target) {
      const { store } = nodes.node(node)
      for (const blob of target.content.blobs.values()) await store.write(blob)
      store.name(byTag(target), { target: target.content.root.digest, imported: true })
    },
    async tag(node, source, target) {
      const { store } = nodes.node(node)
      store.name(byTag(target), { target: source.content.root.digest, ...store.images.get(byTag(source)) })
    },
    async remove(node, target) {
      const { store } = nodes.node(node)
      for (const name of [byTag(target), byDigest(target)]) store.remove(name)
      store.collectGarbage()
    },
    deleteBlob: async (node, digest) => nodes.node(node).store.deleteBlob(digest),
    restart: nodes.restart,
    read: async (node, repository, digest) =>
      (await nodes
        .node(node)
        .request({ target: { kind: 'digest', repository, digest }, claim: { lost: [] } })) !== undefined,
    images: async (node) => (await nodes.node(node).views.listImages({})).items,
    summary: async (node) => nodes.node(node).catalog.summaries()[0],
    async until(condition, timeoutMs) {
      for (let passedMs = 0; passedMs < timeoutMs; passedMs += 1000) {
        await nodes.passSecond()
        if (await condition()) return true
      }
      return false
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
