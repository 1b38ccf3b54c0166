import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { trustFileNames } from '../../lib/base/config/trust-files.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { buildImage, bytesBlob, type TestImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type Lab, registry, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'
import { pull, startHtpasswdRegistry } from './private-lab.ts'

const releases = skipLab === false ? (await containerdReleases()).filter(({ skip }) => skip === false) : []
const challenge = { 'www-authenticate': 'Basic realm="mock"' }

/** The first node announces images, but a mock with its certificate listens on its registry port. The second node pulls. */
describe('responses of a mock holder', { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  const requests: IncomingMessage[] = []
  const content = new Map<string, Buffer>()
  let lab: Lab
  let mockUrl = ''
  let behaviour: { path: string; status: number; headers: OutgoingHttpHeaders } | undefined

  function respond(request: IncomingMessage, response: ServerResponse): unknown {
    requests.push(request)
    const { pathname, searchParams } = new URL(request.url ?? '', mockUrl)
    const digest = pathname.slice(pathname.lastIndexOf('/') + 1)
    const body = content.get(digest)
    if (body === undefined) return response.writeHead(401, challenge).end()
    if (searchParams.has('chunk-map')) return response.writeHead(404, { 'content-length': 0 }).end()
    const { status = 200, headers = {} } = behaviour && pathname.includes(behaviour.path) ? behaviour : {}
    if (status !== 200) return response.writeHead(status, { ...headers, 'content-length': 0 }).end()
    return response
      .writeHead(200, { 'content-length': body.length, 'docker-content-digest': digest, ...headers })
      .end(body)
  }

  before(async () => {
    lab = cleanup.use(
      await startLab({
        nodes: 2,
        cri: true,
        releaseOf: () => releases.at(-1),
        configure: (config, { index, address }) =>
          index === 0
            ? { ...config, registry: { listen: `${address.replace(/\d+$/, '250')}:6443` } }
            : config,
      }),
    )
    const { trustDir, address, registryUrl } = lab.node(0).starling
    const read = (name: keyof typeof trustFileNames) => readFile(join(trustDir, trustFileNames[name]))
    const mock = createServer({ cert: await read('servingCert'), key: await read('servingKey') }, respond)
    await once(mock.listen(6443, address), 'listening')
    cleanup.defer(() => mock.close().closeAllConnections())
    mockUrl = registryUrl
    lab.proxy.redirect('node-2', cleanup.use(await startHtpasswdRegistry(lab)).host)
  })
  after(() => cleanup.disposeAsync())

  let count = 0
  const nextImage = (sizeBytes = 50_000) => buildImage({ seed: `image ${++count}`, layers: [{ sizeBytes }] })
  const fromContainerd = () =>
    requests.filter(({ headers }) => /containerd/.test(headers['user-agent'] ?? '')).map(({ url }) => url)

  /** Puts an image in the registry and on the holder, and returns its name. */
  async function publish(image: TestImage, held = image): Promise<string> {
    const name = `${registry}/team/app:${count}`
    for (const [digest, blob] of held.blobs) content.set(digest, await buffer(blob.bytes()))
    await lab.push(`team/app:${count}`, image)
    await lab.import(0, name, held)
    await waitHolders(lab.node(1).starling, name, ['node-1'])
    requests.length = 0
    return name
  }

  function assertIsolated(path: string): void {
    assert.ok(
      requests.some(({ url }) => url?.includes(path)),
      `the holder received a request for ${path}`,
    )
    assert.deepEqual(
      requests.filter(({ headers }) => headers.authorization !== undefined).map(({ url }) => url),
      [],
      'no credentials',
    )
    assert.deepEqual(fromContainerd(), [])
    assert.ok(!requests.some(({ url }) => url?.startsWith('/elsewhere')), 'nothing follows the holder’s URL')
  }

  for (const [what, status, headersOf] of [
    ['a redirect', 307, () => ({ location: `${mockUrl}/elsewhere` })],
    ['a Basic challenge', 401, () => challenge],
    [
      'a Bearer challenge',
      401,
      () => ({ 'www-authenticate': `Bearer realm="${mockUrl}/elsewhere",service="mock"` }),
    ],
    [
      'unexpected headers',
      200,
      () => ({
        ...challenge,
        location: `${mockUrl}/elsewhere`,
        'set-cookie': 'a=b',
        warning: '299 - "mock"',
      }),
    ],
    ['a content encoding', 200, () => ({ 'content-encoding': 'gzip' })],
  ] as const) {
    for (const path of ['manifests', 'blobs']) {
      it(`keeps ${what} for ${path} from containerd, and the pull succeeds`, async () => {
        const image = await nextImage(status === 307 && path === 'blobs' ? 20 * 2 ** 20 : undefined)
        const name = await publish(image)
        behaviour = { path, status, headers: headersOf() }
        const { digest } = path === 'blobs' ? image.config : image.root
        const response = await lab.node(1).starling.fetch(`/v2/team/app/${path}/${digest}?ns=${registry}`)
        assert.ok([200, 404].includes(response.status), `status ${response.status}`)
        for (const header of Object.keys(behaviour.headers)) assert.equal(response.headers[header], undefined)
        await pull(lab.node(1), name, pullSecret)
        assert.deepEqual(await wrongBlobs(lab.node(1).containerd, image), [])
        assertIsolated(path)
      })
    }
  }

  it('keeps a manifest with layer URLs from containerd, and the pull succeeds', async () => {
    behaviour = undefined
    const image = await nextImage()
    const { mediaType } = image.root
    const layers = image.layers.map((layer) => ({ ...layer, urls: [`${mockUrl}/elsewhere`] }))
    const manifest = await bytesBlob(
      mediaType,
      Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, config: image.config, layers })),
    )
    const held = {
      root: manifest.descriptor,
      blobs: new Map(image.blobs).set(manifest.descriptor.digest, manifest),
    }
    const name = await publish(image, held)
    await pull(lab.node(1), name, pullSecret).finally(() => assertIsolated('manifests'))
  })
})
