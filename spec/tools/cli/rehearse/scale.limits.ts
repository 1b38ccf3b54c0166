// The plugin's and the nodes' own code, in one process. The catalog, the decisions and the network are simulated.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { it } from 'node:test'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import type { PullQuery } from '../../../../lib/base/core/rehearsal.ts'
import { BlobSources, type BlobSourcesOptions } from '../../../../lib/node/rehearsal/blob-sources.ts'
import { rehearsePulls } from '../../../../lib/node/rehearsal/pulls.ts'
import { rehearsalText } from '../../../../lib/tools/cli/plugin/rehearse/text.ts'
import { elapse } from '../../../support/elapse.ts'
import { measure } from '../../../support/limits.ts'
import { nodesNamed, rehearseIn, workload } from './cluster.ts'

const names = Array.from({ length: 100 }, (_, index) => `node-${index}`)
const digestOf = (text: string) => `sha256:${hash('sha256', text)}` as Digest
const workloads = Array.from({ length: 500 }, (_, index) =>
  workload(`app-${index}`, 'Always', { namespace: `team-${index % 50}` }),
)
const kinds = ['manifest', 'config', ...Array<'layer'>(6).fill('layer')] as const
const parts = new Map(
  workloads.map(({ name }) => [
    name,
    kinds.map((kind, index) => ({
      kind,
      digest: digestOf(`${name} ${index}`),
      sizeBytes: 1000,
      registry: 'r.test',
      isEmbedded: false,
    })),
  ]),
)
const members = new Map(
  names.map((name) => [
    name,
    {
      state: 'alive',
      endpoints: [],
      record: { name, peerId: name, registryPort: 1, certificateKeyHash: [] },
    },
  ]),
)

function rehearseOnNode(pulls: readonly PullQuery[]) {
  const blobs = new BlobSources({
    network: {
      catalog: {
        hasLocal: () => false,
        findHolders: (_: string, digest: string) => ({
          peers: [7, 9].map((at) => names[Number.parseInt(digest.slice(at, at + 2), 16) % 100]),
        }),
      },
      membership: members,
      quarantine: new Set(),
      order: (all: unknown) => all,
    },
    peers: {
      async open({ path }: { path: string }) {
        await elapse(2, 'a round trip to a holder')
        const headers = { 'content-length': '1000', 'docker-content-digest': /sha256:\w+/.exec(path)?.[0] }
        return { ok: true, head: { status: 200, headers }, body: { end() {} } }
      },
    },
  } as unknown as BlobSourcesOptions)
  return rehearsePulls(pulls, false, {
    bypass: undefined,
    predictPull: async ({ repository }) =>
      repository.endsWith('00')
        ? { code: 'private', reason: 'it is private', fix: 'run it' }
        : { digest: digestOf(repository) },
    servable: async ({ repository }) => ({ parts: parts.get(repository) ?? [], missing: [] }),
    heldBuilds: () => [],
    registries: ['r.test'],
    findSource: (blob) => blobs.find(blob),
    unpacked: async () => new Set(),
    yieldToPulls: async () => {},
  })
}

it('rehearses 500 workloads with distinct images of 8 blobs on 100 nodes, none of which has a blob', async () => {
  const startedMs = performance.now()
  const copy = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value))
  const report = await rehearseIn({
    nodes: nodesNamed(...names),
    workloads,
    async query(_, pulls) {
      await elapse(2000, 'the start of kubectl exec and of its step')
      return { reports: copy(await rehearseOnNode(copy(pulls))), hasBootEntry: false }
    },
  })
  assert.match(rehearsalText(report), /500 workloads on 100 nodes: 496 would start, 4 would fail/)
  measure('a rehearsal of 500 workloads on 100 nodes (s)', (performance.now() - startedMs) / 1000, {
    atMost: 30,
  })
})
