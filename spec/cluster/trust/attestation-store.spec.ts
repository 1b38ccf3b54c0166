import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, before, beforeEach, describe, test } from 'node:test'
import type { CredentialSet, KeyPair } from '../../../lib/base/core/credentials.ts'
import type { Attestation } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { createValue, type Value } from '../../../lib/base/core/value.ts'
import { makeAttestation } from '../../../lib/cluster/trust/attestation.ts'
import {
  AttestationStore,
  type AttestationStoreOptions,
} from '../../../lib/cluster/trust/attestation-store.ts'
import { closedSince } from '../../../lib/cluster/trust/revocation-list.ts'
import { assertMentions } from '../../support/errors.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import { makeTestAuthority, makeTestCredentials, type TestAuthority } from '../../support/test-trust.ts'
import { makeForeignCertificate } from './foreign-pki.ts'

const dayMs = 86_400_000

let authority: TestAuthority
let self: CredentialSet
let peers: CredentialSet[]
let dataDir: string
let wallMs: number
let log: ReturnType<typeof recordingLog>
let metrics: ReturnType<typeof recordingMetrics>
let credentials: Value<CredentialSet>
const opened: AttestationStore[] = []

before(async () => {
  authority = await makeTestAuthority()
  self = await makeTestCredentials('self', { authority })
  peers = await Promise.all(['a', 'b', 'c', 'd'].map((name) => makeTestCredentials(name, { authority })))
})
beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), 'starling-attestations-'))
  wallMs = Date.now()
  log = recordingLog()
  metrics = recordingMetrics()
  credentials = createValue(self)
})
afterEach(async () => {
  for (const store of opened.splice(0)) await store.stop()
  await rm(dataDir, { recursive: true, force: true })
})

async function openStore(options: Partial<AttestationStoreOptions> = {}): Promise<AttestationStore> {
  const clock = { monotonicMs: () => performance.now(), wallMs: () => wallMs }
  const store = new AttestationStore({
    credentials,
    dataDir,
    clock,
    logger: log,
    metrics,
    saveDelayMs: 5,
    ...options,
  })
  opened.push(store)
  await store.start()
  return store
}

function peer(index: number): { set: CredentialSet; peerId: PeerId; attestation: Attestation } {
  const set = peers[index] as CredentialSet
  return { set, peerId: set.peerId, attestation: makeAttestation(set) }
}

function refusals(): Record<string, number> {
  return Object.fromEntries(
    [...metrics.counts].filter(([name]) => name.startsWith('starling_attestation_refused_total')),
  )
}

describe('attestation store', () => {
  test("accepts a peer's attestation, also repeatedly", async () => {
    const store = await openStore()
    const { peerId, attestation } = peer(0)
    assert.equal(store.isAttested(peerId), false)
    assert.equal(store.admit(attestation.bytes)?.peerId, peerId)
    assert.equal(store.admit(attestation.bytes)?.peerId, peerId)
    assert.equal(store.admit(makeAttestation(peer(0).set).bytes)?.peerId, peerId)
    assert.equal(store.isAttested(peerId), true)
  })

  test('the local node is attested without a stored entry', async () => {
    const store = await openStore()
    assert.equal(store.own().peerId, self.peerId)
    assert.equal(store.isAttested(self.peerId), true)
    assert.equal(store.admit(makeAttestation(self).bytes)?.peerId, self.peerId)
    assert.equal(store.get(self.peerId), store.own())
  })

  test('rejections are counted by reason and their logging is throttled', async () => {
    const store = await openStore()
    const foreign = makeAttestation(await makeTestCredentials('x'))
    for (let count = 0; count < 20; count += 1) assert.equal(store.admit(foreign.bytes), undefined)
    assert.equal(store.admit(new Uint8Array(10)), undefined)
    assert.equal(store.isAttested(foreign.peerId), false)
    assert.deepEqual(Object.values(refusals()), [20, 1])
    const lines = log.lines.filter(({ message }) => message === 'refused an attestation')
    assert.deepEqual(
      lines.map(({ fields }) => (fields as { reason: string }).reason),
      ['untrusted', 'malformed'],
    )
  })

  test('persists to a file that only its owner can read', async () => {
    const store = await openStore()
    store.admit(peer(0).attestation.bytes)
    store.admit(peer(1).attestation.bytes)
    const path = join(dataDir, 'attestations')
    await eventually(() => stat(path))
    await store.stop()
    assert.equal((await stat(path)).mode & 0o777, 0o600)
    const again = await openStore()
    assert.deepEqual(
      [0, 1, 2].map((index) => again.isAttested(peer(index).peerId)),
      [true, true, false],
    )
    assert.deepEqual(Buffer.from(again.get(peer(0).peerId)?.bytes ?? []).length > 500, true)
    assert.deepEqual(await readdir(dataDir), ['attestations'])
  })

  test('pending changes are written at shutdown', async () => {
    const store = await openStore({ saveDelayMs: 600_000 })
    store.admit(peer(0).attestation.bytes)
    await store.stop()
    assert.equal((await openStore()).isAttested(peer(0).peerId), true)
  })

  test('a corrupt, truncated or invalid file is logged and discarded', async () => {
    const path = join(dataDir, 'attestations')
    const store = await openStore()
    store.admit(peer(0).attestation.bytes)
    await store.stop()
    const whole = await readFile(path)
    const flipped = Buffer.from(whole)
    flipped[100] = (flipped[100] as number) ^ 1
    for (const bytes of [flipped, whole.subarray(0, -1), whole.subarray(0, 10), Buffer.alloc(0)]) {
      await writeFile(path, bytes)
      log = recordingLog()
      const damaged = await openStore()
      assert.equal(damaged.isAttested(peer(0).peerId), false)
      assert.match(log.lines[0]?.message ?? '', /cannot be read and are discarded/)
      await damaged.stop()
    }
    await rm(path)
    await mkdir(path)
    log = recordingLog()
    assert.equal((await openStore()).isAttested(peer(0).peerId), false)
    assert.match(JSON.stringify(log.lines[0]), /not a regular file/)
  })

  test('an unwritable directory is logged once and is not fatal', async () => {
    const store = await openStore({ dataDir: join(dataDir, 'absent') })
    store.admit(peer(0).attestation.bytes)
    await eventually(() => log.lines.some(({ message }) => /cannot save/.test(message)))
    store.admit(peer(1).attestation.bytes)
    await store.stop()
    assert.equal(log.lines.filter(({ message }) => /cannot save/.test(message)).length, 1)
    assert.equal(store.isAttested(peer(1).peerId), true)
  })

  test('a peer with an expired certificate is not attested or persisted, and is logged once', async () => {
    const store = await openStore()
    store.admit(peer(0).attestation.bytes)
    wallMs += 2 * dayMs
    assert.equal(store.isAttested(peer(0).peerId), false)
    assert.equal(store.get(peer(0).peerId), undefined)
    assert.equal(log.lines.filter(({ message }) => /has expired/.test(message)).length, 1)
    await store.stop()
    wallMs -= 2 * dayMs
    assert.equal(store.isAttested(peer(0).peerId), true, 'a clock that comes back brings it back')
    const again = await openStore({ clock: { monotonicMs: () => 0, wallMs: () => wallMs + 2 * dayMs } })
    assert.equal(again.get(peer(0).peerId), undefined)
  })

  describe('with an external PKI', () => {
    let root: KeyPair
    let serving: KeyPair
    let first: CredentialSet
    let second: CredentialSet

    beforeEach(async () => {
      root = await makeForeignCertificate({ name: 'root', ca: {} })
      serving = await makeForeignCertificate({ name: 'host', issuer: root })
      const foreign = { serverCaPem: root.certPem, serving }
      first = { ...peer(0).set, ...foreign }
      second = { ...peer(1).set, ...foreign }
      credentials = createValue({ ...self, serverCaPem: root.certPem })
    })

    test('a second PeerId with the same certificate key is rejected while the first is alive', async () => {
      const store = await openStore()
      assert.ok(store.admit(makeAttestation(first).bytes))
      assert.equal(store.admit(makeAttestation(second).bytes), undefined)
      assert.equal(store.isAttested(second.peerId), false)
      assert.match(Object.keys(refusals()).join(), /key-in-use/)
      assertMentions(JSON.stringify(log.lines), 'key-in-use')
    })

    test('a second PeerId takes over the key of a dead peer, which is then rejected', async () => {
      const store = await openStore()
      store.admit(makeAttestation(first).bytes)
      store.setLiveness((peerId) => peerId !== first.peerId)
      assert.ok(store.admit(makeAttestation(second).bytes))
      assert.equal(store.isAttested(first.peerId), false)
      assert.equal(store.isAttested(second.peerId), true)
      assert.equal(store.admit(makeAttestation(first).bytes), undefined)
    })

    test("no peer may use this node's certificate key", async () => {
      credentials = createValue({ ...self, serverCaPem: root.certPem, serving })
      const store = await openStore()
      store.setLiveness(() => false)
      assert.equal(store.admit(makeAttestation(first).bytes), undefined)
      assert.match(Object.keys(refusals()).join(), /key-in-use/)
    })

    test('a renewed certificate replaces the older one regardless of arrival order', async () => {
      const renewed = {
        ...first,
        serving: await makeForeignCertificate({
          name: 'host',
          issuer: root,
          notBeforeMs: Date.now() - 60_000,
          notAfterMs: Date.now() + 60_000,
        }),
      }
      for (const order of [
        [first, renewed],
        [renewed, first],
      ]) {
        const store = await openStore()
        for (const set of order) {
          const { certificateKeyHash } = makeAttestation(set)
          assert.deepEqual(store.admit(makeAttestation(set).bytes)?.certificateKeyHash, certificateKeyHash)
        }
        const kept = store.get(first.peerId)?.certificateKeyHash
        assert.deepEqual(kept, makeAttestation(renewed).certificateKeyHash)
        await store.stop()
        await rm(join(dataDir, 'attestations'))
      }
    })
  })

  test('a revoked node is removed and stays rejected after a restart', async () => {
    const store = await openStore()
    const { peerId, attestation } = peer(0)
    assert.ok(store.admit(attestation.bytes))
    const revocations = [{ name: 'a', peerId, revokedMs: wallMs }]
    credentials.set({ ...self, revocations })
    assert.equal(store.isAttested(peerId), false)
    assert.equal(store.admit(attestation.bytes), undefined)
    assert.ok(store.admit(peer(1).attestation.bytes), 'others are as welcome as before')
    assert.deepEqual(refusals(), { 'starling_attestation_refused_total reason=revoked': 1 })
    await store.stop()
    const again = await openStore()
    assert.deepEqual([again.isAttested(peerId), again.isAttested(peer(1).peerId)], [false, true])
  })

  test('a certificate for a revoked name is removed and rejected under any identity', async () => {
    const store = await openStore()
    const other = await makeTestCredentials('a', { authority })
    const heir = await makeTestCredentials('a', { authority, notBeforeMs: wallMs - 1_000 })
    for (const set of [peer(1).set, other]) assert.ok(store.admit(makeAttestation(set).bytes))
    const revocation = { name: 'a', peerId: peer(0).peerId, revokedMs: closedSince(wallMs) }
    credentials.set({ ...self, revocations: [revocation] })
    assert.deepEqual([store.isAttested(other.peerId), store.isAttested(peer(1).peerId)], [false, true])
    for (const set of [other, heir]) assert.equal(store.admit(makeAttestation(set).bytes), undefined)
    credentials.set({ ...self, revocations: [{ ...revocation, revokedMs: wallMs - 3_000_000 }] })
    assert.equal(store.admit(makeAttestation(other).bytes), undefined)
    assert.ok(store.admit(makeAttestation(heir).bytes), 'the name was let in again')
  })

  test('a full store evicts dead peers, and rejects new peers if all are alive', async () => {
    const store = await openStore({ maxEntries: 2 })
    store.admit(peer(0).attestation.bytes)
    store.admit(peer(1).attestation.bytes)
    assert.equal(store.admit(peer(2).attestation.bytes), undefined)
    assert.match(Object.keys(refusals()).join(), /full/)
    store.setLiveness((peerId) => peerId !== peer(1).peerId)
    assert.ok(store.admit(peer(2).attestation.bytes))
    assert.deepEqual(
      [0, 1, 2].map((index) => store.isAttested(peer(index).peerId)),
      [true, false, true],
    )
  })

  test('a new CA bundle applies to all attestations, including the local one', async () => {
    const next = await makeTestAuthority()
    const store = await openStore()
    store.admit(peer(0).attestation.bytes)
    const moved = await makeTestCredentials('moved', { authority: next })
    assert.equal(store.admit(makeAttestation(moved).bytes), undefined)
    credentials.set({ ...self, serverCaPem: self.serverCaPem + next.serverCa.certPem })
    assert.ok(store.admit(makeAttestation(moved).bytes))
    await eventually(() =>
      log.lines.some(({ message }) => /verified attestations against the new CA/.test(message)),
    )
    assert.equal(store.isAttested(peer(0).peerId), true)

    const renewed = await makeTestCredentials('self', { authority: next })
    credentials.set(renewed)
    await eventually(() => !store.isAttested(peer(0).peerId))
    assert.equal(store.isAttested(moved.peerId), true)
    assert.equal(store.own().peerId, renewed.peerId)
    assert.match(Object.keys(refusals()).join(), /untrusted/)
  })
})
