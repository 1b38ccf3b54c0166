import { createHash } from 'node:crypto'
import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises'
import { Agent, type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import { describeError } from '../../lib/base/core/errors.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { hostPlatform } from '../../lib/base/system/host-platform.ts'
import type { MirrorClient } from '../../lib/images/copies/mirror-client.ts'
import { type Piece, pullImage } from '../../lib/images/pull/pull-image.ts'
import { startScripted } from './scripted-containerd.ts'

/** A host that a pull can use. */
export type RegistryHost = Pick<MirrorClient, 'ask'>

/**
 * A minimal containerd substitute for machines without containerd or root. It serves the API, pulls images, and writes
 * downloads and blobs to its content directory as containerd does, so that peers can follow a growing download. It runs
 * no containers.
 */
export interface SmallContainerd {
  readonly socket: string
  readonly contentPath: string
  /**
   * Tries the hosts in order for each blob, as containerd does with hosts.toml, and verifies every digest.
   * @throws StarlingError if no host has a blob
   */
  pull(name: string, hosts: readonly RegistryHost[]): Promise<void>
  /** Deletes an image and the blobs that came with it. */
  remove(name: string): Promise<void>
  stop(): void
}

/** A registry over plain HTTP. */
export function plainHost(url: string): RegistryHost {
  const agent = new Agent({ keepAlive: true })
  return {
    async ask({ path, method, fromByte = 0 }) {
      const headers = fromByte === 0 ? {} : { range: `bytes=${fromByte}-` }
      const body = await new Promise<IncomingMessage>((resolve, reject) => {
        const outgoing = request(new URL(path, url), { method, headers, agent })
        outgoing.on('error', reject).once('response', resolve).end()
      })
      const status = body.statusCode ?? 0
      if (status === (fromByte === 0 ? 200 : 206)) return { ok: true, headers: body.headers, body }
      body.resume()
      return { ok: false, status, reason: `${url} answered with status ${status}` }
    },
  }
}

function inOrder(hosts: readonly RegistryHost[]): RegistryHost {
  return {
    async ask(wanted) {
      const reasons: string[] = []
      for (const host of hosts) {
        try {
          const answer = await host.ask(wanted)
          if (answer.ok) return answer
          reasons.push(answer.reason)
        } catch (error) {
          reasons.push(describeError(error))
        }
      }
      return { ok: false, status: 404, reason: reasons.join('; ') }
    },
  }
}

/** @param dir short enough for a Unix socket in it */
export async function startSmallContainerd(dir: string): Promise<SmallContainerd> {
  const socket = join(dir, 'containerd.sock')
  const contentPath = join(dir, 'content')
  const blobFile = (digest: Digest): string => join(contentPath, 'blobs', 'sha256', digestHex(digest))
  await mkdir(join(contentPath, 'blobs', 'sha256'), { recursive: true })
  const { state, tell, stop } = await startScripted(socket, contentPath)
  const digestsOf = new Map<string, Digest[]>()

  async function store(source: string, { kind, target }: Piece, bytes: AsyncIterable<Uint8Array>) {
    const { digest, sizeBytes } = target
    const ref = `k8s.io/1/${kind}-${digest}`
    const ingest = join(contentPath, 'ingest', createHash('sha256').update(ref).digest('hex'))
    try {
      await mkdir(ingest, { recursive: true })
      await writeFile(join(ingest, 'ref'), ref)
      await writeFile(join(ingest, 'total'), String(sizeBytes))
      await using file = await open(join(ingest, 'data'), 'w')
      for await (const chunk of bytes) await file.writeFile(chunk)
      state.sizes.set(digest, sizeBytes)
      state.labels.set(digest, { [`containerd.io/distribution.source.${source}`]: '' })
      await rename(join(ingest, 'data'), blobFile(digest))
    } finally {
      await rm(ingest, { recursive: true, force: true })
    }
    tell('/content/create', digest)
  }

  return {
    socket,
    contentPath,
    async pull(name, hosts) {
      const reference = parseReference(name)
      const digests: Digest[] = []
      const root = await pullImage({
        mirror: inOrder(hosts),
        reference,
        platform: hostPlatform(),
        async take(piece, bytes) {
          await store(reference.registry, piece, bytes)
          digests.push(piece.target.digest)
        },
      })
      digestsOf.set(name, digests)
      state.images.set(name, root.digest)
      tell('/images/create', name)
    },
    async remove(name) {
      state.images.delete(name)
      tell('/images/delete', name)
      for (const digest of digestsOf.get(name) ?? []) {
        state.sizes.delete(digest)
        state.labels.delete(digest)
        await rm(blobFile(digest), { force: true })
        tell('/content/delete', digest)
      }
    },
    stop,
  }
}
