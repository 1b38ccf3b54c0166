// Two nodes whose real access service and lookups decide for real HTTP handlers. The first node holds one image.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { Agent } from 'node:https'
import type { AddressInfo } from 'node:net'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { accessSettings, tagRules } from '../../../lib/base/config/tag-policy.ts'
import type { BootKeyKind } from '../../../lib/base/core/boot-entry.ts'
import { unknownHosts } from '../../../lib/base/core/hosts-snapshot.ts'
import { hasCandidates } from '../../../lib/base/core/lookup.ts'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import { userIdOf } from '../../../lib/base/core/pods.ts'
import { askBootEntry, createBootKeys, openBootEntry } from '../../support/boot-entry.ts'
import { configWith } from '../../support/fixtures.ts'
import { buildImage } from '../../support/oci-image.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCluster } from '../../support/test-trust.ts'
import { fetchFrom, keptAgent, peerOf, SpecControl, startPlane, type TestPlane } from '../registry/harness.ts'
import { registries, startNodes } from './histories/simulated-nodes.ts'
import { ObservedClient, settled } from './observed-client.ts'

export const [registry, otherRegistry] = registries
export const repository = 'team/app'
export const image = await buildImage({ seed: 'access', layers: [{ sizeBytes: 100, gzip: true }] })

const host = '127.0.0.1'
const hosts = { ...unknownHosts, hasSecondEntry: () => true }
const credentials =
  (await makeTestCluster({ nodes: [{ name: 'node', addresses: [host] }] })).get('node') ?? assert.fail()
const bootKeys = await createBootKeys()
const source = `${registry}/${repository}`
const podIn = (namespace: string) => ({
  namespace,
  name: 'app',
  uid: namespace,
  pullSecrets: ['pull'],
  pullErrors: [],
  isFinished: false,
  images: [{ name: `${source}:1`, isAwaited: true }],
})

export interface Situation {
  /** Keys of config.yaml. */
  readonly keys: object
  /** The registry's response to anonymous requests when the image arrives, and afterwards. */
  readonly statuses: readonly [number, number]
  /** The second status has a registry's format, and the daily check has received it. */
  readonly isExplicit?: true
  readonly isImport?: true
  /** The namespace of the pod that is pulling. The image has run in `shop`. */
  readonly namespace?: string
  /** That pod's first pull has failed, and the kubelet's back-off has passed. */
  readonly isRetry?: true
}

export type ClientKey = 'member' | 'none' | BootKeyKind

export interface Mirror extends AsyncDisposable {
  /** Returns the status. A client without a certificate uses the plain port, and one with a boot key the boot port. */
  request(method: string, path: string, key: ClientKey): Promise<number>
}

export async function startHttpNodes({
  keys,
  statuses,
  isExplicit,
  isImport,
  namespace,
  isRetry,
}: Situation) {
  await using cleanup = new AsyncDisposableStack()
  let [status] = statuses
  const { digest: target, mediaType, size } = image.root
  const upstream = createServer(({ url = '' }, response) => {
    const headers = { 'content-type': mediaType, 'content-length': size, 'docker-content-digest': target }
    if (status === 200 && url.includes(repository)) response.writeHead(200, headers).end()
    else
      response
        .writeHead(
          status,
          isExplicit
            ? { 'docker-distribution-api-version': 'registry/2.0' }
            : { 'content-type': 'text/html' },
        )
        .end()
  })
  await once(upstream.listen(0, host), 'listening')
  cleanup.defer(() => upstream.close().closeAllConnections())
  const url = `http://${host}:${(upstream.address() as AddressInfo).port}/v2`
  const client = cleanup.use(new ObservedClient(async () => [{ url }]))
  const config = configWith(keys)
  const plan = parseRegistries('mirrors: {"*": {}}', 'registries.yaml')
  const settings = {
    ...config,
    ...accessSettings(config, () => hosts),
    tagRules: tagRules(config, plan, () => hosts),
  }
  const nodes = cleanup.use(
    await startNodes(() => settings, cleanup.use(await tempFolder('access')).path, client),
  )

  const { store, keep } = nodes.node(0)
  for (const blob of image.blobs.values()) await store.write(blob, isImport ? undefined : source)
  for (const name of [`${source}:1`, `${source}@${target}`])
    store.name(name, { target, ...(isImport && { imported: true, importer: 'starling' }) })
  const atMs = nodes.clock.wallMs()
  const user = { id: userIdOf(podIn('shop')), repositories: [source] }
  const started = [{ namespace: 'k8s.io', image: `${source}:1`, user, sinceMs: atMs, lastUsedMs: atMs }]
  keep?.used({ current: [], started, collected: { namespace: 'k8s.io', pinned: [] } })
  for (let second = 0; second < 10; second++) await nodes.pass(1000)
  await settled(client.probes)
  status = statuses[1]
  // The nodes cache a response for a minute.
  await nodes.pass(61_000)
  if (isExplicit) {
    await nodes.pass(86_400_000)
    for (let second = 0; second < 10; second++) await nodes.pass(1000)
  }
  for (const node of nodes.running) node.store.pods = namespace === undefined ? [] : [podIn(namespace)]
  for (const { store, request } of isRetry ? nodes.running : []) {
    await request(registry, { target: { kind: 'tag', repository, tag: '1' }, head: true, entry: 'second' })
    store.pods = store.pods.map((pod) => ({
      ...pod,
      images: pod.images.map((one) => ({ ...one, hasFailed: true })),
    }))
  }
  if (isRetry) await nodes.pass(10_000)

  function startNodePlane(index: number): Promise<TestPlane> {
    const node = nodes.node(index)
    const control = new SpecControl()
    for (const bytes of node.store.data.values()) control.local.put(bytes)
    control.lookup = async (query) => {
      const answer = await node.control.lookup(query)
      if (!hasCandidates(answer)) return answer
      // The simulated members have no listeners of their own.
      const address = peerOf(credentials, holder.endpoint)
      return {
        ...answer,
        candidates: answer.candidates.map(({ peer }) => ({ peer: { ...peer, ...address } })),
      }
    }
    return startPlane(credentials, { host, control })
  }
  const holder = cleanup.use(await startNodePlane(0))
  const running = cleanup.move()

  return {
    /** Starts a node's handlers with empty caches. */
    async startMirror(index: number): Promise<Mirror> {
      const { plane, endpoint } = await startNodePlane(index)
      const plain = (await plane.listen([{ host, port: 0, plain: true }], { reusePort: false })).at(-1)
      const agent = keptAgent()
      const bootAgent = new Agent({ keepAlive: true })
      let boot: Endpoint | undefined
      return {
        async request(method, path, key) {
          if (key === 'full' || key === 'public') {
            boot ??= await openBootEntry(plane, bootKeys.data)
            const response = await askBootEntry(boot, bootKeys[key], path, { method, agent: bootAgent })
            await response.toArray()
            return response.statusCode ?? 0
          }
          if (key === 'member') {
            const send = (to: string, options: object) =>
              fetchFrom(endpoint, credentials, to, { agent, ...options })
            const { status, headers } = await send(path, { method })
            const ownRealm = `Bearer realm="https://${endpoint.host}:${endpoint.port}`
            const challenge = headers['www-authenticate']
            // Only a pod's pull is tested for credentials, and only by the node's own mirror.
            if (namespace === undefined || !challenge?.startsWith(`${ownRealm}/`)) return status
            const grant = await send(challenge.slice(ownRealm.length, -1), { method: 'POST' })
            const authorization = `Bearer ${JSON.parse(String(grant.body)).access_token}`
            return (await send(path, { method, headers: { authorization } })).status
          }
          const response = await fetch(`http://${host}:${plain?.port}${path}`, { method })
          await response.arrayBuffer()
          return response.status
        },
        [Symbol.asyncDispose]() {
          agent.destroy()
          bootAgent.destroy()
          return plane.stop(0)
        },
      }
    },
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  }
}
