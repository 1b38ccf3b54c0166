import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { Digest } from '../../lib/base/core/digest.ts'
import { containerdAvailable, startContainerd, type TestContainerd } from '../support/containerd.ts'
import { measure } from '../support/limits.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import {
  type Script,
  type SeenRequest,
  startScriptedRegistry,
  writeHead,
} from '../support/scripted-registry.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'
import { wrongBlobs } from './containerd-lab.ts'

interface Pulled {
  readonly image: PlatformImage
  readonly layer: Digest
  readonly seen: readonly SeenRequest[]
  /** The error from `ctr`, if the pull failed. */
  readonly error: string | undefined
  readonly missing: readonly Digest[]
}

/** Starling's design depends on this behaviour of containerd, so a new version must not change it unnoticed. */
describe('containerd as the client of a mirror', { skip: containerdAvailable() ?? false }, () => {
  let folder: TempFolder
  let containerd: TestContainerd
  let count = 0
  before(async () => {
    folder = await tempFolder('facts')
    containerd = await startContainerd({ dir: folder.path, certsDir: join(folder.path, 'certs.d') })
  })
  after(async () => {
    await containerd?.kill()
    await folder?.[Symbol.asyncDispose]()
  })

  /** Pulls a new image with one 3 MiB layer through a scripted mirror, with a healthy upstream as the fallback. */
  async function pull(script: (layer: Digest) => Script): Promise<Pulled> {
    const host = `facts-${++count}.test`
    const image = await buildImage({ seed: host, layers: [{ sizeBytes: 3 * 2 ** 20 }] })
    const layer = image.layers[0]?.digest as Digest
    const seen: SeenRequest[] = []
    await using mirror = await startScriptedRegistry('mirror', image, seen, script(layer))
    await using upstream = await startScriptedRegistry('upstream', image, seen)
    const dir = join(folder.path, 'certs.d', host)
    await mkdir(dir, { recursive: true })
    await writeFile(
      join(dir, 'hosts.toml'),
      `server = "${upstream.url}"\n[host."${mirror.url}"]\ncapabilities = ["pull", "resolve"]\n`,
    )
    const error = await containerd.pull(`${host}/team/app:1`).then(
      () => undefined,
      (thrown: unknown) => String(thrown),
    )
    return { image, layer, seen, error, missing: await wrongBlobs(containerd, image) }
  }

  const of = (pulled: Pulled, digest: Digest) =>
    pulled.seen.filter((request) => request.what === `GET blobs/${digest}`)
  const hosts = (requests: readonly SeenRequest[]) => requests.map((request) => request.of)

  function assertWhole(pulled: Pulled): void {
    assert.equal(pulled.error, undefined)
    assert.deepEqual(pulled.missing, [])
  }

  it('resolves the tag with HEAD, fetches by digest, always sends ns and never requests /v2/', async () => {
    const pulled = await pull(() => () => false)
    assertWhole(pulled)
    const { image, seen } = pulled
    assert.deepEqual(
      seen.map((request) => request.what).sort(),
      [
        'HEAD manifests/1',
        `GET manifests/${image.root.digest}`,
        `GET blobs/${image.config.digest}`,
        `GET blobs/${pulled.layer}`,
      ].sort(),
    )
    for (const request of seen) {
      assert.equal(request.of, 'mirror')
      assert.equal(request.ns, `facts-${count}.test`)
    }
  })

  it('repeats the request as GET if the HEAD response lacks Docker-Content-Digest', async () => {
    const pulled = await pull(() => (request, { response, blob }) => {
      if (request.what !== 'HEAD manifests/1') return false
      const { mediaType, size } = blob.descriptor
      response.writeHead(200, { 'content-type': mediaType, 'content-length': size }).end()
      return true
    })
    assertWhole(pulled)
    assert.equal(pulled.seen.filter((request) => request.what === 'GET manifests/1').length, 1)
  })

  for (const status of [404, 503]) {
    it(`tries the next host after ${status}`, async () => {
      const pulled = await pull(() => (_request, { response }) => {
        response.writeHead(status).end()
        return true
      })
      assertWhole(pulled)
      for (const [index, request] of pulled.seen.entries()) {
        if (request.of !== 'mirror') continue
        const next = pulled.seen.slice(index + 1).find((other) => other.what === request.what)
        assert.equal(next?.of, 'upstream', `${request.what} goes to upstream`)
        measure(`next host after ${status} (ms)`, (next?.atMs ?? Number.NaN) - request.atMs, { below: 1000 })
      }
      assert.deepEqual(hosts(of(pulled, pulled.layer)), ['mirror', 'upstream'])
    })
  }

  it('resumes at the mirror after an early FIN, and upstream if the mirror responds 404', async () => {
    const sentBytes = 2 ** 20
    const pulled = await pull((layer) => (request, answer) => {
      if (request.what !== `GET blobs/${layer}`) return false
      if (request.range !== undefined) {
        answer.response.writeHead(404).end()
        return true
      }
      writeHead(answer, false)
      answer.response.write(answer.bytes.subarray(0, sentBytes), () => answer.socket.end())
      return true
    })
    assertWhole(pulled)
    const requests = of(pulled, pulled.layer)
    assert.deepEqual(hosts(requests), ['mirror', 'mirror', 'upstream'])
    const rest = `bytes=${sentBytes}-`
    assert.deepEqual(
      requests.map((request) => request.range),
      [undefined, rest, rest],
    )
  })

  it('fails without a retry if a body ends with a TCP reset', async () => {
    const pulled = await pull((layer) => (request, answer) => {
      if (request.what !== `GET blobs/${layer}`) return false
      writeHead(answer, false)
      answer.response.write(answer.bytes.subarray(0, 2 ** 20), () => answer.socket.resetAndDestroy())
      return true
    })
    assert.match(pulled.error ?? '', /connection reset by peer/)
    assert.deepEqual(hosts(of(pulled, pulled.layer)), ['mirror'])
    assert.ok(pulled.missing.includes(pulled.layer))
  })

  it('fails without trying upstream if responses have headers but no body', async () => {
    const pulled = await pull((layer) => (request, answer) => {
      if (request.what !== `GET blobs/${layer}`) return false
      writeHead(answer, request.range !== undefined)
      answer.response.flushHeaders()
      answer.socket.end()
      return true
    })
    assert.notEqual(pulled.error, undefined)
    assert.ok(!hosts(of(pulled, pulled.layer)).includes('upstream'))
  })

  it('fails without a retry after one corrupt byte', async () => {
    const pulled = await pull((layer) => (request, answer) => {
      if (request.what !== `GET blobs/${layer}`) return false
      writeHead(answer, false)
      const wrong = Buffer.from(answer.bytes)
      wrong[1000] = (wrong[1000] ?? 0) ^ 1
      answer.response.end(wrong)
      return true
    })
    assert.match(pulled.error ?? '', /unexpected commit digest/)
    assert.deepEqual(hosts(of(pulled, pulled.layer)), ['mirror'])
  })
})
