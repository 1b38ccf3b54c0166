// A hundred simultaneous pulls during each kind of outage. All succeed, and share their checks.

import assert from 'node:assert/strict'
import { Agent } from 'node:https'
import { after, before, describe, it, type TestContext } from 'node:test'
import { rpcProtocols } from '../../lib/base/core/messaging.ts'
import { impossibleDigest } from '../../lib/base/core/tag-check.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { configuredHosts, inOrder, type RegistryHost } from '../support/small-containerd/hosts.ts'
import { createCluster } from './harness/cluster.ts'
import { type TestNode, waits } from './harness/node.ts'
import { credentials, type PushedImage } from './harness/registry.ts'

const crowdSize = 100
const cluster = await createCluster()
const { registry, api } = cluster
const settings = { 'keepUsed.enabled': true, 'keepUsed.copies': 1, 'public.duringOutage': 'namespaces' }
const holder = await cluster.start('holder', settings)
const node = await cluster.start('node', settings)
const host = await cluster.add('host', { 'public.duringOutage': true })
host.listsPods = false
await host.start()
await cluster.settle()
// The nodes with pods already have their client of the API server.
delete process.env.KUBERNETES_SERVICE_HOST

/** Pulls as containerd does, but stores nothing, so that each pull requests every part. Returns the error, if any. */
async function pull(hosts: RegistryHost, [image, reference]: Pull): Promise<string | undefined> {
  const requests = [
    ['HEAD', `manifests/${reference}`],
    ['GET', `manifests/${image.root.digest}`],
    ['GET', `blobs/${image.layer}`],
  ] as const
  for (const [method, part] of requests) {
    const answer = await hosts.ask({ method, path: `/v2/${image.repository}/${part}?ns=${registry.host}` })
    if (!answer.ok) return answer.reason
    await Array.fromAsync(answer.body)
  }
  return undefined
}

type Pull = readonly [image: PushedImage, reference: string]

interface Crowd {
  readonly through: TestNode
  readonly pulls: readonly Pull[]
  /** A pod of the namespace `shop` waits for this image during each pull. */
  readonly awaited?: PushedImage
}

const times = (image: PushedImage, reference = '1') => Array<Pull>(crowdSize).fill([image, reference])

const kinds: Record<string, () => Promise<Crowd>> = {
  'a public tag': async () => ({ through: node, pulls: times(await cluster.seed(holder)) }),
  async 'a digest'() {
    const image = await cluster.seed(holder)
    return { through: node, pulls: times(image, image.root.digest) }
  },
  async 'different tags'() {
    const pulls: Pull[] = []
    for (let count = 0; count < crowdSize; count++) {
      const image = await registry.push()
      await holder.containerd.pull(image.name)
      pulls.push([image, '1'])
    }
    await cluster.seed(holder)
    return { through: node, pulls }
  },
  async 'a private image that the namespace has run'() {
    const image = await cluster.seed(holder, 'private/*:1')
    holder.schedule(image, 'shop').start()
    await eventually(async () => (await node.view.listImages({ search: image.name })).items[0]?.inUse, waits)
    return { through: node, pulls: times(image), awaited: image }
  },
  'a private image on a host that serves any client': async () => ({
    through: host,
    pulls: times(await cluster.seed(holder, 'private/*:1')),
  }),
  async 'an import'() {
    const image = await registry.push('private/*:1')
    await writeOciArchive(holder.at('import.tar'), [{ name: image.name, image }])
    await holder.run('import', holder.at('import.tar'))
    await cluster.announced(holder, image)
    return { through: node, pulls: times(image) }
  },
}
const crowds = await Array.fromAsync(
  Object.entries(kinds),
  async ([kind, prepare]) => [kind, await prepare()] as const,
)

/** The crowds reuse their connections, because the handshakes would take most of the test's CPU time. Containerd resumes no TLS session. */
const agent = new Agent({ keepAlive: true, maxCachedSessions: 0 })
after(() => agent.destroy())
const seen = { registry: 0, probes: 0 }
let silence: Promise<void> | undefined
registry.intercept(({ url = '', headers }) => {
  if (url.includes(impossibleDigest)) seen.probes++
  else if (headers['user-agent'] !== undefined) seen.registry++
  return silence
})

async function pullTogether(test: TestContext, { through, pulls, awaited }: Crowd) {
  using pods = new DisposableStack()
  if (awaited) for (const _ of pulls) pods.use(through.schedule(awaited, 'shop'))
  const count = async () => ({
    ...seen,
    podLists: api.podLists,
    evidence: await through.metric(
      `starling_rpc_requests_total{protocol="${rpcProtocols.reached}",side="client"`,
    ),
    claims: await through.metric(
      `starling_rpc_requests_total{protocol="${rpcProtocols.flights}",side="client"`,
    ),
    failedRpcs: await through.metric('starling_rpc_failures_total'),
  })
  const hosts = inOrder(configuredHosts(through.at('certs.d'), registry.host, { credentials, agent }))
  // The pulls begin together only if their connections are open.
  await Promise.all(
    pulls.map(() =>
      hosts.ask({ method: 'HEAD', path: '/v2/' }).then((one) => one.ok && void one.body.resume()),
    ),
  )
  const before: Record<string, number> = await count()
  const errors = await Promise.all(pulls.map((one) => pull(hosts, one)))
  const costs = Object.entries(await count()).map(
    ([what, value]) => [what, value - (before[what] ?? 0)] as const,
  )
  test.diagnostic(costs.map((cost) => cost.join(': ')).join(', '))
  assert.deepEqual(new Set(errors), new Set([undefined]))
  // Each name needs a check of its own. A check is repeated for as long as further pulls arrive, so its count depends on the CPU.
  const names = new Set(pulls.map(([{ name }]) => name)).size
  for (const [what, value] of costs) assert.ok(value < names + crowdSize / 2, `${what}: ${value}`)
}

const outages: Record<string, () => Promise<AsyncDisposable | Disposable>> = {
  'responds 503': async () => cluster.outage(),
  'refuses connections': () => registry.refuseConnections(),
  async 'is silent'() {
    const { promise, resolve } = Promise.withResolvers<void>()
    silence = promise
    return { [Symbol.dispose]: resolve }
  },
}

for (const [outage, begin] of Object.entries(outages))
  describe(`while the registry ${outage}`, () => {
    const stack = new AsyncDisposableStack()
    before(async () => void stack.use(await begin()))
    after(() => stack.disposeAsync())
    for (const [kind, crowd] of crowds)
      it(`${crowdSize} pulls of ${kind} succeed, and share their checks`, (test) => pullTogether(test, crowd))
  })
