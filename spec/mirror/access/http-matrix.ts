// Each access rule through the HTTP handlers: HEAD and GET, with cold and warm caches, on the holder and on another node.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { bootPath } from '../../../lib/base/core/boot-entry.ts'
import { secondEntryPath } from '../../../lib/base/core/mirror-header.ts'
import { PrivateManifests } from '../../../lib/mirror/tags/private-manifests.ts'
import { installedSettings } from '../../support/installed.ts'
import {
  type ClientKey,
  image,
  type Mirror,
  otherRegistry,
  registry,
  repository,
  type Situation,
  startHttpNodes,
} from './http-nodes.ts'

const paths = {
  tag: 'manifests/1',
  manifest: `manifests/${image.root.digest}`,
  layer: `blobs/${image.layers[0]?.digest}`,
}
type Request = `${'HEAD' | 'GET'} ${keyof typeof paths}`

/** Containerd sends these after the registry has authorized its pull. */
const downloads: readonly Request[] = ['GET manifest', 'GET layer']
const byTag: readonly Request[] = ['HEAD tag', 'GET tag']
const resolutions: readonly Request[] = [...byTag, 'HEAD manifest']
/** Containerd resolves a digest as a blob only if no host has it as a manifest, so no pull needs the HEAD of a layer. */
const pull: readonly Request[] = [...resolutions, ...downloads]
const all: readonly Request[] = [...pull, 'HEAD layer']

const containerd = { root: '/v2', registry, repository, key: 'member' as ClientKey }
const newNode = { ...containerd, root: bootPath, key: 'full' as ClientKey }
const publicKey = { ...newNode, key: 'public' as ClientKey }
const clients = {
  containerd,
  /** Containerd, after it has failed at the registry. This entry only resolves names. */
  secondEntry: { ...containerd, root: secondEntryPath },
  withoutCertificate: { ...containerd, key: 'none' as ClientKey },
  publicRepository: { ...containerd, repository: 'open/app' },
  otherRegistry: { ...containerd, registry: otherRegistry },
  /** A containerd whose node has no Starling yet. */
  newNode,
  newNodeInPublicRepository: { ...newNode, repository: 'open/app' },
  publicKey,
  publicKeyInPublicRepository: { ...publicKey, repository: 'open/app' },
  publicKeyInOtherRegistry: { ...publicKey, registry: otherRegistry },
}
type Served = Partial<Record<keyof typeof clients, readonly Request[]>>

const closed: Served = {
  containerd: downloads,
  secondEntry: [],
  withoutCertificate: [],
  publicRepository: [],
  otherRegistry: [],
  newNode: downloads,
  newNodeInPublicRepository: [],
  publicKey: [],
  publicKeyInPublicRepository: [],
  publicKeyInOtherRegistry: [],
}
const open = { repositories: [`${registry}/open`, otherRegistry] }
const list = { private: [`${registry}/team`] }
const credentials = (exceptions = {}) => ({ public: { ...open, ...exceptions } })
const byNamespace = { ...installedSettings, ...credentials(installedSettings.public) }
const declared = credentials({ repositories: [`${registry}/team`] })
const retry = { namespace: 'shop', isRetry: true } as const
const withdrawn = (status: number) => ({ statuses: [200, status], isExplicit: true }) as const

/** A situation, and the requests that each client is served. Every other request must be refused. */
type Rule = readonly [title: string, Situation, Served]

/** A private image under the installer's settings. */
export const mainRules: readonly Rule[] = [
  ['that needs credentials', { keys: credentials(), statuses: [401, 401] }, closed],
  [
    'for its namespace, in an outage',
    { keys: byNamespace, statuses: [401, 503], namespace: 'shop' },
    { ...closed, secondEntry: byTag },
  ],
  [
    'for another namespace, in an outage',
    { keys: byNamespace, statuses: [401, 503], namespace: 'bank' },
    closed,
  ],
]

export const furtherRules: readonly Rule[] = [
  [
    'without private images',
    { keys: { private: [], resolveTags: true }, statuses: [401, 401] },
    { withoutCertificate: all, publicKey: all },
  ],
  ['on the private list', { keys: list, statuses: [200, 200] }, closed],
  [
    'in a public repository',
    { keys: declared, statuses: [401, 401], ...retry },
    { secondEntry: [...resolutions, 'HEAD layer'] },
  ],
  [
    'in a public repository, before the kubelet has tried all secrets',
    { keys: declared, statuses: [401, 401] },
    { secondEntry: ['HEAD manifest', 'HEAD layer'] },
  ],
  [
    "that needs credentials, on the kubelet's retry",
    { keys: byNamespace, statuses: [401, 401], ...retry },
    closed,
  ],
  ['that needs credentials, in an outage', { keys: credentials(), statuses: [401, 503] }, closed],
  ['that was never verified', { keys: credentials(), statuses: [503, 503] }, closed],
  [
    'that was served anonymously before a gateway refused it with a web page',
    { keys: credentials(), statuses: [200, 401], ...retry },
    { secondEntry: resolutions },
  ],
  [
    'that its registry has refused since',
    { keys: byNamespace, ...withdrawn(401), ...retry, namespace: 'bank' },
    closed,
  ],
  [
    'that its registry has refused since, for its namespace',
    { keys: byNamespace, ...withdrawn(403), ...retry },
    { ...closed, secondEntry: byTag },
  ],
  [
    'that its registry has blocked since',
    { keys: byNamespace, ...withdrawn(412), ...retry },
    { ...closed, containerd: ['GET layer'], newNode: ['GET layer'] },
  ],
  [
    'that its registry has deleted since',
    { keys: credentials(), ...withdrawn(404), ...retry },
    { secondEntry: resolutions },
  ],
  [
    'that is public',
    { keys: credentials(), statuses: [200, 200] },
    { containerd: pull, newNode: pull, publicKey: all },
  ],
  [
    'from an import',
    { keys: credentials(), statuses: [401, 401], isImport: true },
    { containerd: pull, newNode: pull },
  ],
  [
    'from an unshared import',
    { keys: credentials({ imports: false }), statuses: [401, 401], isImport: true },
    closed,
  ],
  [
    'from an air-gapped import',
    { keys: credentials(), statuses: [503, 503], isImport: true },
    { containerd: pull },
  ],
  [
    'that is public in an outage, without one',
    { keys: credentials({ duringOutage: true }), statuses: [401, 401] },
    closed,
  ],
  [
    'that is public in an outage, during one',
    { keys: credentials({ duringOutage: true }), statuses: [401, 503] },
    { ...closed, secondEntry: resolutions },
  ],
  [
    'for its namespace, without an outage',
    { keys: byNamespace, statuses: [401, 401], namespace: 'shop' },
    closed,
  ],
]

async function isServed(
  mirror: Mirror,
  client: (typeof clients)[keyof Served],
  request: Request,
): Promise<boolean> {
  const [method, part] = request.split(' ') as [string, keyof typeof paths]
  const path = `${client.root}/${client.repository}/${paths[part]}?ns=${client.registry}`
  const status = await mirror.request(method, path, client.key)
  // Containerd would send its credentials after a 401.
  assert.ok([200, 404, 424].includes(status), `${method} ${path} returned ${status}`)
  return status === 200
}

export function testRule([title, situation, expected]: Rule): void {
  it(`access to an image ${title} does not depend on the node or its caches`, async (t) => {
    // As with Docker Hub, whose private manifests the cluster serves too. That exposes the most content to these requests.
    t.mock.method(PrivateManifests.prototype, 'isLeftToRegistry', async () => false)
    await using nodes = await startHttpNodes(situation)
    await using mirrors = new AsyncDisposableStack()
    for (const node of [0, 1]) {
      let mirror = mirrors.use(await nodes.startMirror(node))
      for (const cache of ['cold', 'warm']) {
        for (const request of cache === 'warm' ? downloads : [])
          assert.equal(
            await isServed(mirror, containerd, request),
            expected.containerd?.includes(request) ?? true,
            request,
          )
        const served: Record<string, Request[]> = {}
        for (const name of Object.keys(expected) as (keyof typeof clients)[]) {
          served[name] = []
          for (const request of all) {
            if (!(await isServed(mirror, clients[name], request))) continue
            served[name].push(request)
            if (cache === 'cold') mirror = mirrors.use(await nodes.startMirror(node))
          }
        }
        assert.deepEqual({ [`node ${node}, ${cache}`]: served }, { [`node ${node}, ${cache}`]: expected })
      }
    }
  })
}
