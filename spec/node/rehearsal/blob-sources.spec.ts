import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { PeerRequest } from '../../../lib/mirror/registry/peers/peer-client.ts'
import { BlobSources, type BlobSourcesOptions } from '../../../lib/node/rehearsal/blob-sources.ts'
import { type RehearsalFacts, rehearsePulls } from '../../../lib/node/rehearsal/pulls.ts'

const content = Buffer.from('a layer')
const digest = `sha256:${hash('sha256', content)}` as Digest
const blob = {
  registry: 'r.test',
  repository: 'app',
  digest,
  kind: 'layer',
  sizeBytes: content.length,
} as const

/** Each holder behaves as its name specifies. */
function sourcesWith(holders: readonly string[], own?: 'readable' | 'private') {
  const steps: string[] = []
  const memberOf = (name: string) => ({
    state: name === 'dead' ? 'dead' : 'alive',
    endpoints: [],
    record: { name, peerId: name, registryPort: 1, certificateKeyHash: [] },
  })
  async function open({ peer: { name }, range }: PeerRequest) {
    steps.push(name)
    if (name === 'blocked') return { ok: false }
    const chunks = name === 'truncating' ? [] : [name === 'corrupt' ? content.toReversed() : content]
    const headers = { 'content-length': '7', 'content-range': 'bytes 0-6/7', 'docker-content-digest': digest }
    const status = name === 'refusing' ? 404 : range ? 206 : 200
    return { ok: true, head: { status, headers }, body: { read: async () => chunks.pop(), end() {} } }
  }
  const sources = new BlobSources({
    network: {
      catalog: { hasLocal: () => own !== undefined, findHolders: () => ({ peers: holders }) },
      imageAccess: { requests: { canServe: () => own === 'readable' } },
      membership: { get: memberOf, self: () => memberOf('self') },
      quarantine: new Set(['quarantined']),
      order: (members: unknown) => members,
    },
    peers: { open, slabs: { give() {} } },
    yieldToPulls: async () => void steps.push('yield'),
    signal: new AbortController().signal,
  } as unknown as BlobSourcesOptions)
  return { sources, steps }
}

it('finds a blob only at a usable holder that responds for it, and waits for a blocked holder once', async () => {
  const { sources, steps } = sourcesWith(['dead', 'quarantined', 'blocked', 'refusing'], 'private')
  for (const repository of ['app', 'app', 'other'])
    assert.deepEqual(await sources.find({ ...blob, repository }), { unresponsive: ['blocked'] })
  assert.deepEqual(steps, ['blocked', 'refusing', 'refusing'])
  assert.equal(await sourcesWith(['blocked', 'good']).sources.find(blob), 'peer')
  assert.equal(await sourcesWith([], 'readable').sources.find(blob), 'local')
})

it('verifies copies until one is intact, yields before each read, and accuses only a holder of other data', async () => {
  const { sources, steps } = sourcesWith(['truncating', 'corrupt', 'good'])
  assert.deepEqual(await sources.verify(blob), { isIntact: true, corruptOn: ['corrupt'] })
  assert.deepEqual(steps, ['yield', 'truncating', 'yield', 'corrupt', 'yield', 'good'])
  assert.deepEqual(await sourcesWith(['blocked', 'refusing']).sources.verify(blob), {
    isIntact: false,
    corruptOn: [],
  })
})

const part = { ...blob, isEmbedded: false }
const refuse = async () => ({ code: 'private', reason: '', fix: '' }) as const
const lost = async () => ({ unresponsive: [] })
for (const [situation, facts, code] of [
  ['has a source', {}, undefined],
  ['has no holder', { findSource: lost }, 'missing-blob'],
  ['has only blocked holders', { findSource: async () => ({ unresponsive: ['b'] }) }, 'holder-unreachable'],
  [
    'has no holder, but is unpacked',
    { findSource: lost, unpacked: async () => new Set([digest]) },
    undefined,
  ],
  [
    'has no holder, but is embedded',
    { findSource: lost, servable: async () => ({ parts: [{ ...part, isEmbedded: true }], missing: [] }) },
    undefined,
  ],
  [
    'is public under another registry',
    { findSource: async ({ repository }) => (repository.startsWith('sha256/') ? 'peer' : lost()) },
    undefined,
  ],
  [
    'is for another platform',
    { servable: async () => ({ parts: [part], missing: [], obstacle: { code: 'rejected', text: '' } }) },
    'other-platform',
  ],
  [
    'has external URLs',
    {
      servable: async () => ({ parts: [part], missing: [], obstacle: { code: 'needs-registry', text: '' } }),
    },
    'needs-registry',
  ],
  [
    'has an unread manifest',
    { servable: async () => ({ parts: [], missing: [], obstacle: { code: 'unserved', text: '' } }) },
    'missing-blob',
  ],
  ['has a source, but a refused tag', { predictPull: refuse }, 'private'],
  [
    'has only blocked holders, and so an unresolved tag',
    { predictPull: refuse, findSource: async () => ({ unresponsive: ['b'] }) },
    'holder-unreachable',
  ],
  ['has a source, on a bypassed node', { bypass: 'set config_path' }, 'bypassed'],
] satisfies [string, Partial<RehearsalFacts>, string | undefined][])
  it(`a pull whose layer ${situation} has the result ${code ?? 'starts'}`, async () => {
    const pull = { image: 'r.test/app', namespace: 'shop', pullSecrets: [], hasCredentials: true }
    const [verdict] = await rehearsePulls([pull], false, {
      bypass: undefined,
      predictPull: async () => ({ digest }),
      servable: async () => ({ parts: [part], missing: [] }),
      heldBuilds: () => [digest],
      registries: ['r.test', 'other.test'],
      findSource: async () => 'peer',
      unpacked: async () => new Set(),
      yieldToPulls: async () => {},
      ...facts,
    })
    assert.equal(verdict?.obstacle?.code, code)
  })
