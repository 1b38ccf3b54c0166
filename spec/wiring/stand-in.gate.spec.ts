// The wiring tests are only as true as their containerd. Each scene here runs on the small one and on the real one, and must give the same result.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { shareBlob, writeBlob } from '../../lib/adapters/stores/containerd/blob-write.ts'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { collectGarbage } from '../../lib/adapters/stores/containerd/image-writer.ts'
import { LayerReferences } from '../../lib/adapters/stores/containerd/layer-references.ts'
import { probePull } from '../../lib/adapters/stores/containerd/probe-pull.ts'
import type { EnvelopeMessage } from '../../lib/adapters/stores/containerd/protocol.ts'
import {
  createLease,
  createName,
  deleteLease,
  deleteName,
  labelName,
} from '../../lib/adapters/stores/containerd/records.ts'
import { Snapshots } from '../../lib/adapters/stores/containerd/snapshots.ts'
import { reserveAddress } from '../support/cluster/network.ts'
import { containerdAvailable, startContainerd } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { fakeDigest } from '../support/fake-cluster.ts'
import { startSmallContainerd } from '../support/small-containerd.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { credentials, type PushedImage, type Registry, startRegistry } from './harness/registry.ts'

const kubernetes = 'k8s.io'

interface Subject {
  readonly client: ContainerdClient
  readonly socket: string
  readonly contentPath: string
  pull(name: string, credentials?: string): Promise<string>
  remove(name: string): unknown
}

const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'done',
    ({ cause }) => cause?.code ?? 'failed',
  )
const digestsIn = async ({ client }: Subject, namespace: string, ...filters: string[]) =>
  (await Array.fromAsync(client.contents(namespace, filters), ({ digest }) => digest)).sort()

/** The records and files of an image after a collection. */
async function stateOf({ client, contentPath }: Subject, { root, blobs }: PushedImage) {
  await collectGarbage(client, kubernetes)
  const names = (await client.images(kubernetes, `target.digest==${root.digest}`)).map(
    ({ name, labels, target, updatedAt }) => [
      name,
      { labels, target, isRecent: Math.abs(Date.now() / 1000 - (updatedAt?.seconds ?? 0)) < 600 },
    ],
  )
  const contents = await Array.fromAsync(blobs.keys(), async (digest) => {
    const { sizeBytes, labels = {} } = (await client.contentInfo(kubernetes, digest)) ?? {}
    // A pull of the small containerd unpacks nothing.
    const modelled = Object.entries(labels).filter(([key]) => !/gc\.ref\.snapshot|uncompressed/.test(key))
    const file = await readFile(join(contentPath, 'blobs', ...digest.split(':'))).then(
      (bytes) => hash('sha256', bytes),
      () => undefined,
    )
    return { sizeBytes, labels: Object.fromEntries(modelled), file }
  })
  return { names: Object.fromEntries(names), contents }
}

for (const discardsLayers of [false, true])
  describe(`the small containerd and a real one that ${discardsLayers ? 'discard' : 'keep'} layers`, {
    skip: containerdAvailable() ?? false,
  }, () => {
    const lifetime = new AsyncDisposableStack()
    const subjects: Subject[] = []
    let registry: Registry
    let certsDir = ''
    let requests: string[] = []

    before(async () => {
      const dir = lifetime.use(await tempFolder('stand-in')).path
      certsDir = join(dir, 'certs.d')
      registry = lifetime.use(await startRegistry())
      registry.intercept(({ method, url, headers }) =>
        requests.push(`${method} ${url} ${headers.entry ?? ''}`),
      )
      await mkdir(join(certsDir, registry.host), { recursive: true })
      const small = await startSmallContainerd(dir)
      lifetime.defer(small.stop)
      small.discardsLayers = discardsLayers
      const real = await startContainerd({ dir: join(dir, 'real'), cri: { certsDir, discardsLayers } })
      lifetime.defer(real.kill)
      const cri = lifetime.use(openCri(real.socket))
      await eventually(() => cri.images(), { timeoutMs: 60_000 })
      const secretOf = ([username = '', password = '']: string[]) => ({ username, password })
      const connected = ({ socket, contentPath }: Pick<Subject, 'socket' | 'contentPath'>) => ({
        socket,
        contentPath,
        client: lifetime.use(new ContainerdClient(socket, 60_000)),
      })
      subjects.push(
        {
          ...connected(small),
          pull: (name, credentials) => small.pull(name, { credentials }),
          remove: small.remove,
        },
        {
          ...connected(real),
          pull: (name, text) => cri.pull(name, text === undefined ? text : secretOf(text.split(':'))),
          remove: cri.removeImage,
        },
      )
    })
    after(() => lifetime.disposeAsync())

    function agree(
      title: string,
      scene: (subject: Subject, image: PushedImage) => Promise<unknown>,
      path?: string,
    ) {
      it(title, async () => {
        const image = await registry.push(path, { layers: [{ sizeBytes: 100 }, { sizeBytes: 200 }] })
        const [small, real] = await Array.fromAsync(subjects, async (subject) => {
          await writeFile(join(certsDir, registry.host, 'hosts.toml'), `server = "${registry.url}"\n`)
          requests = []
          return scene(subject, image)
        })
        assert.deepEqual(small, real)
      })
    }

    agree('store the same after a pull, and after its removal', async (subject, image) => {
      const id = await subject.pull(image.name)
      const pulled = {
        id,
        cri: await subject.client.criImage(image.name),
        ...(await stateOf(subject, image)),
      }
      await subject.remove(image.name)
      return { pulled, removed: await stateOf(subject, image), cri: await subject.client.criImage(id) }
    })

    if (discardsLayers) {
      agree(
        'keep the layers to which a label refers during the pull, until it is removed',
        async (subject, image) => {
          using references = new LayerReferences(subject.socket)
          using _ = registry.intercept(
            ({ url = '' }) => url.includes(image.config.digest) && references.retainWith(image.config.digest),
          )
          await subject.pull(image.name)
          const retained = await stateOf(subject, image)
          await references.release(image.root.digest)
          return { retained, released: await stateOf(subject, image) }
        },
      )
      return
    }

    agree('send the same requests through the hosts of hosts.toml', async ({ pull }, image) => {
      const { url, host } = registry
      const hosts = [
        `server = "${url}"`,
        `[host."${url}/missing"]\noverride_path = true\ncapabilities = ["pull"]`,
        `[host."${url}#second"]\ncapabilities = ["pull", "resolve"]\nheader = { entry = "second" }`,
      ]
      await writeFile(join(certsDir, host, 'hosts.toml'), hosts.join('\n'))
      await pull(image.name)
      return requests.toSorted()
    })

    agree(
      'need the credentials of a private image',
      async ({ pull }, { name }) => [await pull(name).catch(() => 'failed'), await pull(name, credentials)],
      'private/*:1',
    )

    agree('request a token with POST only if the pull has credentials', async ({ pull }, { name }) => {
      const seen = new Set<string>()
      using _ = registry.intercept(({ method, url = '', headers }, response) => {
        seen.add(`${method} ${url.replace(/\?.*/, '')} ${headers.authorization}`)
        if (url.startsWith('/realm')) response.end(JSON.stringify({ access_token: method }))
        else if (headers.authorization) response.writeHead(404).end()
        else response.writeHead(401, { 'www-authenticate': `Bearer realm="${registry.url}/realm"` }).end()
      })
      for (const login of [undefined, credentials]) await assert.rejects(pull(name, login))
      return [...seen]
    })

    agree("report a probe's result", async ({ socket }, { repository }) => {
      const probe = () => probePull(socket, registry.host, repository, new AbortController().signal)
      const responding = await probe()
      await writeFile(
        join(certsDir, registry.host, 'hosts.toml'),
        `server = "http://${reserveAddress()}:5000"\n`,
      )
      return [responding, await probe()]
    })

    agree('emit the same events', async ({ client, pull, remove }, { name, root }) => {
      const events = new Set<string>()
      const stream = client.subscribe([kubernetes], ['/images/create', '/images/delete', '/content/'])
      stream.on('data', (envelope: EnvelopeMessage) =>
        events.add(`${envelope.topic} ${Object.values(client.decodeEvent(envelope) ?? {})[0]}`),
      )
      /** Events arrive in order, but only once the subscription has begun. */
      async function flush(marker: string): Promise<void> {
        await eventually(async () => {
          await createName(client, kubernetes, { name: marker, labels: {}, target: root })
          await deleteName(client, kubernetes, marker)
          return events.has(`/images/delete ${marker}`)
        })
      }
      await flush('first')
      await pull(name)
      await remove(name)
      await collectGarbage(client, kubernetes)
      await flush('last')
      stream.cancel()
      return [...events].filter((event) => !/first|last/.test(event)).sort()
    })

    agree('write, share, filter and collect blobs', async (subject, { name, layer, layers }) => {
      const { client } = subject
      const place = { namespace: 'other', lease: 'lease', ref: 'ref' }
      const write = () => writeBlob(client, place, Readable.from([Buffer.from('text')]), { colour: 'red' })
      await subject.pull(name)
      await createLease(client, 'other', 'lease', { owner: 'test' })
      const written = [await write(), await write()]
      const shared = await shareBlob(client, place, { digest: layer, sizeBytes: layers.at(-1)?.size ?? 0 })
      const held = [
        await client.leases('other', 'owner', 'test'),
        await client.leaseResources('other', 'lease'),
      ]
      const wrong = await outcomeOf(
        writeBlob(
          client,
          { ...place, ref: 'wrong' },
          Readable.from([Buffer.from('a')]),
          {},
          { digest: fakeDigest('other') },
        ),
      )
      const filters = [
        'labels."colour"',
        'labels."colour"==red',
        'labels."colour"!=red',
        'labels."colour"~="^$"',
        `digest=="${layer}",labels."colour"`,
      ]
      const found = await Array.fromAsync(filters, (filter) => digestsIn(subject, 'other', filter))
      await deleteLease(client, 'other', 'lease')
      await collectGarbage(client, 'other')
      return { written, shared, wrong, found, held, left: await digestsIn(subject, 'other') }
    })

    agree('create, label and delete names', async ({ client }, { root }) => {
      const image = { name: 'named', target: root, labels: { a: '1', b: '2' } }
      return [
        await labelName(client, 'other', image, { a: '0' }),
        await createName(client, 'other', image),
        await createName(client, 'other', image),
        await labelName(client, 'other', image, { a: '', c: '3' }),
        (await client.images('other', 'labels."c"')).map(({ name, labels }) => ({ name, labels })),
        await outcomeOf(client.change('imageDelete', { name: 'named' }, 'other')),
        await outcomeOf(client.change('imageDelete', { name: 'named' }, 'other')),
      ]
    })

    agree('unpack a stored layer under its chain ID', async ({ client }, { layers: [first], blobs }) => {
      assert.ok(first)
      const { digest, mediaType, size: sizeBytes } = first
      const snapshots = new Snapshots(client, 'native')
      await createLease(client, kubernetes, 'unpack', {})
      await writeBlob(
        client,
        { namespace: kubernetes, lease: 'unpack', ref: 'layer' },
        blobs.get(digest)?.bytes() ?? Readable.from([]),
      )
      const before = await snapshots.has(digest)
      const layer = { digest, mediaType, sizeBytes, diffId: digest, chainId: digest, parentId: undefined }
      await snapshots.unpack(layer, 'unpack', new AbortController().signal)
      return [before, await snapshots.has(digest)]
    })
  })
