import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { after, before, test } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, candidateOf, digestOf, fetchFrom, SpecControl, startPlane } from '../harness.ts'
import { lieAt, startScriptedHolder } from './lying-holders.ts'

/** A holder computes no chunk map on request for a blob of more than 64 MiB. */
const sizeBytes = 64 * 2 ** 20 + 12_345
const blob = createHash('shake256', { outputLength: sizeBytes }).update('mapMissing').digest()
const digest = digestOf(blob)
const flippedAt = 30_000_000
const folder = await tempFolder('mapMissing')

let cluster: Map<string, CredentialSet>
const node = (name: string): CredentialSet => cluster.get(name) as CredentialSet

before(async () => {
  cluster = await makeTestCluster({ nodes: ['asking', 'holder', 'second'].map((name) => ({ name })) })
})
after(() => folder[Symbol.asyncDispose]())

async function startHolder(name: string, host: string, flipped: boolean) {
  const control = new SpecControl()
  const plane = await startPlane(node(name), { host, control, mapsPath: `${folder.path}/${name}` })
  const bytes = Buffer.from(blob)
  if (flipped) bytes[flippedAt] = (bytes[flippedAt] ?? 0) ^ 1
  control.local.put(blob)
  control.local.blobs.set(digest, bytes)
  return {
    candidate: candidateOf(node(name), plane.endpoint),
    [Symbol.asyncDispose]: () => plane[Symbol.asyncDispose](),
  }
}

test('a damaged copy without a chunk map is skipped in favour of an intact one', async () => {
  await using holder = await startHolder('holder', '127.0.17.2', true)
  await using second = await startHolder('second', '127.0.17.3', false)
  await using asking = await startPlane(node('asking'), { host: '127.0.17.1' })
  asking.control.candidates = [holder.candidate, second.candidate]
  const answer = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest))
  assert.ok(answer.body.equals(blob))
  assert.ok(asking.control.transfers.every(({ wrong }) => wrong === undefined))
})

test('never completes a corrupt body and identifies the liar when the other holder has no map', async () => {
  await using maps = await tempFolder('mapMissing-fresh')
  const { bytes, map } = lieAt(blob, flippedAt)
  await using liar = await startScriptedHolder(node('holder'), '127.0.17.2', blob, {
    parts: bytes,
    whole: bytes,
    map,
  })
  await using honest = await startPlane(node('second'), { host: '127.0.17.3', mapsPath: maps.path })
  honest.control.local.put(blob)
  await using asking = await startPlane(node('asking'), { host: '127.0.17.1' })
  asking.control.candidates = [liar.candidate, candidateOf(node('second'), honest.endpoint)]
  const answer = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest))
  assert.ok(answer.end !== 'complete' || answer.status === 404 || answer.body.equals(blob))
  await eventually(
    () => asking.control.transfers.some(({ peerId, wrong }) => wrong && peerId === node('holder').peerId),
    { what: 'the liar is found', timeoutMs: 60_000 },
  )
  assert.ok(asking.control.transfers.every(({ peerId, wrong }) => !wrong || peerId !== node('second').peerId))
})
