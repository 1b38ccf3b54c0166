import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type Digest, isDigest } from '../../../lib/base/core/digest.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { isLocalHost } from '../../../lib/base/system/local-host.ts'
import { Endpoints } from '../../../lib/mirror/access/endpoints.ts'
import { Evidence } from '../../../lib/mirror/access/evidence.ts'
import { Grants } from '../../../lib/mirror/access/grants.ts'
import { HeldImages, stepIntervalMs } from '../../../lib/mirror/access/held-images.ts'
import { decodeQuery, decodeReport, encodeQuery, encodeReport } from '../../../lib/mirror/access/messages.ts'
import { OpenImages } from '../../../lib/mirror/access/open-images.ts'
import { checkPull } from '../../../lib/mirror/access/pull-checks.ts'
import { WithdrawalChecks } from '../../../lib/mirror/access/withdrawal-checks.ts'
import { Withdrawals, withdrawalsFile } from '../../../lib/mirror/access/withdrawals.ts'
import { type GivenAccess, resolvedAccess } from '../../support/access-settings.ts'
import {
  type Announcements,
  announcementsOf,
  fakeAnnouncing,
  fakeCatalog,
  fakeDigest,
  recordingLog,
} from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { ObservedClient, settled } from './observed-client.ts'

/** `reset` closes the connection. `ingress` is a 404 for every path. Only `registry STATUS` has a registry's format. */
export type Reply = number | `registry ${number}` | 'reset' | 'ingress' | 'hang'
/** The reply to `repository:reference`, by the index of the host. */
export type Script = Reply | ((image: string, host: number) => Reply)

/** Tag `alias` names the manifest of tag `1`. Every other tag has its own. */
export const digestOf = (tag: string) => fakeDigest(tag === 'alias' ? '1' : tag)
export const layerOf = (tag: string) => fakeDigest(`layer ${tag}`)
export const nameOf = (reference: string, repository = 'app') => ({ registry: 'a.io', repository, reference })
const side = (tag: string) => ({ digest: digestOf(tag), holders: 1 })

interface NodeOptions {
  /** The `repository:tag` or `repository@digest` of each local image. */
  readonly holds?: readonly string[]
  /** The images that K3s has pulled and pinned. */
  readonly pinned?: readonly string[]
  readonly dir?: string
  readonly files?: Readonly<Record<string, unknown>>
  readonly skewMs?: number
  /** This node alone cannot connect to the registry. */
  readonly isCutOff?: boolean
}

/**
 * Nodes with a real client and real evidence, a scripted registry and a manual clock. The first node leads every image, and
 * the nodes in `state.nodes` see each other's grants and marks.
 */
export async function startWorld(script: Script, exceptions: GivenAccess['public'] = {}) {
  const cleanup = new AsyncDisposableStack()
  const state = {
    script,
    ms: 0,
    /** The error of every node's wall clock. */
    skewMs: 0,
    hostCount: 1 as number | undefined,
    private: 'credentials' as NonNullable<GivenAccess['private']>,
    requests: [] as string[],
    methods: new Set<string | undefined>(),
    isDeclared: false,
    isInUse: false,
    /** The body of each manifest that can be downloaded, by digest. */
    bodies: new Map<string, Uint8Array>(),
    /** Whether any node holds any image. */
    isHeld: true,
    delay: Promise.resolve(),
    nodes: [] as {
      images: OpenImages
      held: HeldImages
      checks: WithdrawalChecks
      announced: Announcements
    }[],
  }
  const server = createServer(async ({ url = '', method, socket }, response) => {
    const [, host, repository, reference = ''] = /^\/(\w+)\/v2\/(?:(.+)\/\w+\/(.+))?$/.exec(url) ?? []
    if (host === 'cut') return void socket.destroy()
    const image = `${repository}:${reference}`
    if (repository !== undefined) state.requests.push(image)
    state.methods.add(method)
    const reply = typeof state.script === 'function' ? state.script(image, Number(host)) : state.script
    await state.delay
    if (reply === 'hang') return
    if (reply === 'reset') return void socket.destroy()
    if (typeof reply === 'string' && reply !== 'ingress')
      return void response
        .writeHead(Number(reply.slice(-3)), { 'docker-distribution-api-version': 'registry/2.0' })
        .end()
    const body = method === 'GET' ? state.bodies.get(reference) : undefined
    response.writeHead(reply === 'ingress' ? 404 : repository === undefined ? 200 : reply, {
      'content-type': mediaTypes.ociManifest,
      'content-length': body?.length ?? 0,
      'docker-content-digest': isDigest(reference) ? reference : digestOf(reference),
    })
    response.end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanup.defer(() => server.close().closeAllConnections())
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`

  const probes: Promise<unknown>[] = []

  async function start({ holds = [], files = {}, skewMs = 0, isCutOff, ...options }: NodeOptions = {}) {
    const dir = options.dir ?? cleanup.use(await tempFolder('access')).path
    for (const [name, content] of Object.entries(files))
      await writeFile(join(dir, name), JSON.stringify(content))
    const log = recordingLog()
    const evidence = new Evidence(dir, log)
    await evidence.load()
    cleanup.defer(() => evidence.settled())
    const clock = { monotonicMs: () => state.ms, wallMs: () => state.ms + state.skewMs + skewMs }
    const announced = announcementsOf(dir)
    const live = () => state.nodes.map((node) => node.announced)
    const catalog = { ...catalogOf(holds, () => state.isHeld), ...fakeAnnouncing(announced, live) }
    const hostOf = (_: unknown, index: number) => ({ url: `${origin}/${isCutOff ? 'cut' : index}/v2` })
    const hosts = async () =>
      state.hostCount === undefined ? undefined : Array.from({ length: state.hostCount }, hostOf)
    const settings = () =>
      resolvedAccess({
        hasWithheld: (registry) => grants.hasWithheld(registry),
        private: state.private,
        public: exceptions,
      })
    const grants = new Grants({ catalog, evidence, settings, clock })
    const client = cleanup.use(Object.assign(new ObservedClient(hosts), { probes }))
    const onChange = () => grants.update()
    const endpoints = new Endpoints({ client, evidence, log, isLocal: isLocalHost, onChange })
    const file = withdrawalsFile(dir, log)
    const withdrawals = new Withdrawals({ catalog, clock, file, held: () => grants.pulledImages() })
    await withdrawals.load()
    cleanup.defer(() => withdrawals.settled())
    const rankOf = () => live().indexOf(announced)
    const checks = new WithdrawalChecks({
      isInUse: () => state.isInUse,
      inTurn: (_, request) => request(),
      peers: { learn: (...query) => images.peers.learn(...query) },
      withdrawals,
      endpoints,
      evidence,
      grants,
      catalog,
      clock,
      rankOf,
    })
    const images: OpenImages = new OpenImages({
      withdrawals,
      isDeclared: () => state.isDeclared,
      endpoints,
      catalog,
      evidence,
      clock,
      client,
      settings,
      grants,
      askPeers: (query, audience) =>
        (audience === 'leader' ? state.nodes.slice(0, 1) : state.nodes)
          .filter((peer) => peer.images !== images)
          .map(async (peer) =>
            decodeReport(encodeReport(await peer.images.report(decodeQuery(encodeQuery(query))))),
          ),
    })
    const held = new HeldImages({
      endpoints,
      images,
      evidence,
      grants,
      settings,
      catalog,
      clock,
      rankOf,
    })
    held.storeChanged({
      type: 'snapshot',
      images: holds.map((image) => ({
        ...storeImage(image),
        ...(options.pinned?.includes(image) && { pulled: true }),
      })),
      blobs: [],
    })
    state.nodes.push({ images, held, checks, announced })
    return {
      images,
      held,
      checks,
      withdrawals,
      evidence,
      settings,
      dir,
      log,
      checkPull: (tag = '1') =>
        checkPull({ ...nameOf(tag), digest: digestOf(tag) }, { endpoints, images, evidence, grants }),
      isOpen: (reference = '1') => images.isOpen(nameOf(reference)),
      /** Adds an image to the store, as a pull or an import does. With a `source` repository, it is a new name for that one's image. */
      add(image: string, marks: { imported?: true; isImportEnded?: true } = {}, source?: string) {
        const stored = { ...storeImage(image), ...marks }
        const labels = { sources: ['a.io'], repositories: [source ?? stored.name.split(/[:@]/)[0] ?? ''] }
        const blobs = [{ digest: stored.target, sizeBytes: 1, children: [], ...labels }]
        held.storeChanged({ type: 'image-put', image: stored, blobs })
      },
      remove: (image: string) => held.storeChanged({ type: 'image-deleted', ...storeImage(image) }),
      /** Whether the tag's image is open without a further request. */
      isKnownOpen: (tag: string) =>
        images.accessOf({ ...nameOf(digestOf(tag)), digest: digestOf(tag) }).isOpen,
      isPublic(image: string) {
        return evidence.verdict(nameOf(storeImage(image).target, image.split(/[:@]/)[0]))?.isPublic
      },
      unverified: () => images.unverified.list().map(({ registry }) => registry),
    }
  }

  type Node = Awaited<ReturnType<typeof start>>

  /** The node keeps its place among the holders. */
  async function restart({ images, evidence, withdrawals, dir }: Node, holds: string[] = []): Promise<Node> {
    await Promise.all([evidence.save(), withdrawals.settled()])
    const later = state.nodes
      .splice(
        Math.max(
          0,
          state.nodes.findIndex((node) => node.images === images),
        ),
      )
      .slice(1)
    const node = await start({ dir, holds })
    state.nodes.push(...later)
    return node
  }

  return {
    state,
    start,
    restart,
    /** Changes the registry's behaviour after every cached result has expired. */
    later: (next: Script) => Object.assign(state, { script: next, ms: state.ms + 61_000 }),
    restartAlone(node: Node, holds?: string[]) {
      state.nodes = []
      return restart(node, holds)
    },
    /** Waits for the probes that run in the background. */
    settled: () => settled(probes),
    async run(forMs: number) {
      for (const endMs = state.ms + forMs; state.ms < endMs; state.ms += stepIntervalMs)
        for (const { held, checks } of state.nodes.toReversed())
          await Promise.all([held.step(), checks.step()])
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

export function storeImage(image: string) {
  const target = (image.split('@')[1] as Digest | undefined) ?? digestOf(image.split(':')[1] ?? '')
  return { namespace: 'k8s.io', name: `a.io/${image}`, target }
}

function catalogOf(holds: readonly string[], isHeld: () => boolean) {
  const tags = holds.map((image) => image.split(':')[1] ?? '')
  return {
    ...fakeCatalog({
      registries: ['a.io'],
      tags: {
        'a.io/app:1': { state: 'agreed', ...side('1') },
        'a.io/app:2': { state: 'agreed', ...side('2') },
        'a.io/app:alias': { state: 'agreed', ...side('alias') },
        'a.io/disputed:1': { state: 'disputed', sides: [side('1'), side('2')] },
        'a.io/moved:1': { state: 'agreed', ...side('2') },
      },
    }),
    hasLocal: (_: string, digest: Digest) => isHeld() && digest !== digestOf('excluded'),
    builds: () => ['1', '2'].map(digestOf),
    localAncestors: (digest: Digest) => [
      digest,
      ...tags.filter((tag) => layerOf(tag) === digest).map(digestOf),
    ],
    localRepositories: () =>
      holds.map((image) => image.split(/[:@]/)[0] ?? '').filter((name) => name !== 'retagged'),
  }
}
