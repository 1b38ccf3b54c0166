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
  const requests: string[] = []
  const memberOf = (name: string) => ({
    state: name === 'dead' ? 'dead' : 'alive',
    endpoints: [],
    record: { name, peerId: name, registryPort: name === 'portless' ? 0 : 1, certificateKeyHash: [] },
  })
  async function open({ peer: { name }, method, path, range }: PeerRequest) {
    steps.push(name)
    requests.push(`${method} ${path.replace(digest, 'DIGEST')} ${range}`)
    if (name === 'blocked') return { ok: false }
    const chunks = name === 'truncating' ? [] : [name === 'corrupt' ? content.toReversed() : content]
    const headers = { 'content-length': '7', 'content-range': 'bytes 0-6/7', 'docker-content-digest': digest }
    const status = name === 'refusing' ? 404 : range ? 206 : 200
    return {
      ok: true,
      head: { status, headers },
      body: { read: async () => chunks.pop(), end: () => requests.push('end') },
    }
  }
  const stored = {
    sizeBytes: content.length,
    read: async (target: Uint8Array, offset: number) => content.copy(target, 0, offset, offset + 4),
    close() {},
  }
  const sources = new BlobSources({
    network: {
      catalog: { hasLocal: () => own !== undefined, findHolders: () => ({ peers: holders }) },
      imageAccess: {
        requests: {
          canServe: (_: unknown, { isListedLayer }: { isListedLayer: boolean }) =>
            own !== 'private' && isListedLayer,
        },
      },
      store: { reader: () => ({ open: async () => stored, close() {} }) },
      membership: {
        get: (name: string) => (name === 'gone' ? undefined : memberOf(name)),
        self: () => memberOf('self'),
      },
      quarantine: new Set(['quarantined']),
      order: (members: unknown) => members,
    },
    peers: { open, slabs: { give() {} } },
    yieldToPulls: async () => void steps.push('yield'),
    signal: new AbortController().signal,
  } as unknown as BlobSourcesOptions)
  return { sources, steps, requests }
}

it('finds a blob only at a usable holder that responds for it, and waits for a blocked holder once', async () => {
  const { sources, steps } = sourcesWith(
    ['dead', 'gone', 'portless', 'quarantined', 'blocked', 'refusing'],
    'private',
  )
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

it('verifies its own copy without a request', async () => {
  const { sources, requests } = sourcesWith(['good'], 'readable')
  assert.deepEqual([await sources.verify(blob), requests], [{ isIntact: true, corruptOn: [] }, []])
})

it('requests each kind of blob as a pull does, and ends each response', async () => {
  const { sources, requests } = sourcesWith(['good'])
  for (const kind of ['index', 'manifest', 'config', 'layer'] as const)
    assert.equal((await sources.verify({ ...blob, kind })).isIntact, true)
  await sources.find(blob)
  const expected = [
    'GET /v2/app/manifests/DIGEST?ns=r.test undefined',
    'GET /v2/app/manifests/DIGEST?ns=r.test undefined',
    'GET /v2/app/blobs/DIGEST?ns=r.test bytes=0-6',
    'GET /v2/app/blobs/DIGEST?ns=r.test&listed-layer=1 bytes=0-6',
    'HEAD /v2/app/blobs/DIGEST?ns=r.test&listed-layer=1 undefined',
  ]
  assert.deepEqual(
    requests,
    expected.flatMap((request) => [request, 'end']),
  )
})

const part = { ...blob, isEmbedded: false }
const refuse = async () => ({ code: 'private', reason: '', fix: '' }) as const
const lost = async () => ({ unresponsive: [] })
const blocked = async () => ({ unresponsive: ['b'] })
const pull = { image: 'r.test/app', namespace: 'shop', pullSecrets: [], hasCredentials: true }
const working: RehearsalFacts = {
  bypass: undefined,
  predictPull: async () => ({ digest }),
  servable: async () => ({ parts: [part], missing: [] }),
  heldBuilds: () => [digest],
  registries: ['r.test', 'other.test'],
  findSource: async () => 'peer',
  unpacked: async () => new Set(),
  yieldToPulls: async () => {},
}
for (const [situation, facts, code] of [
  ['has a source', {}, undefined],
  ['has no holder', { findSource: lost }, 'missing-blob'],
  ['has only blocked holders', { findSource: blocked }, 'holder-unreachable'],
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
    { predictPull: refuse, findSource: blocked },
    'holder-unreachable',
  ],
  ['has no holder, and a refused tag', { predictPull: refuse, findSource: lost }, 'private'],
  [
    'has a refused tag that no node holds',
    { predictPull: refuse, findSource: blocked, heldBuilds: () => [] },
    'private',
  ],
  [
    'has a refused tag with several builds',
    { predictPull: refuse, findSource: blocked, heldBuilds: () => [digest, digest] },
    'private',
  ],
  [
    'has a manifest that only blocked holders have',
    { findSource: blocked, servable: async () => ({ parts: [], missing: [] }) },
    'holder-unreachable',
  ],
  ['has a source, on a bypassed node', { bypass: 'set config_path' }, 'bypassed'],
] satisfies [string, Partial<RehearsalFacts>, string | undefined][])
  it(`a pull whose layer ${situation} has the result ${code ?? 'starts'}`, async () => {
    const [verdict] = await rehearsePulls([pull], false, { ...working, ...facts })
    assert.equal(verdict?.obstacle?.code, code)
  })

it('names the refused pods that would block a pull of the same image, and rejects an invalid name', async () => {
  const pulls = ['shop', 'guest', 'harmless'].map((namespace) => ({ ...pull, namespace }))
  const verdicts = await rehearsePulls(
    [...pulls, { ...pull, image: 'Not a name' }, { ...pull, image: 'r.test/other' }],
    false,
    {
      ...working,
      predictPull: async (_, { namespace }, beside) =>
        namespace !== 'shop' || beside?.namespace === 'guest' ? refuse() : { digest },
    },
  )
  assert.deepEqual(
    verdicts.map((verdict) => verdict.obstacle?.code ?? verdict),
    [{ blockedBy: [1] }, 'private', 'private', 'invalid-name', {}],
  )
})

it('lists the blobs on request, each with its source and whether it is unpacked', async () => {
  const blobsWith = async (facts: Partial<RehearsalFacts>) =>
    (await rehearsePulls([pull], true, { ...working, ...facts }))[0]?.blobs
  assert.deepEqual(await blobsWith({}), [{ ...blob, isLocal: false }])
  assert.deepEqual(
    await blobsWith({ findSource: async () => 'local', unpacked: async () => new Set([digest]) }),
    [{ ...blob, isLocal: true, isUnpacked: true }],
  )
})
