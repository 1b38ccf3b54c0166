import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Build } from '../../../../lib/base/archive/import-entries.ts'
import { reconcile } from '../../../../lib/images/import/desired/reconcile.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const name = 'r.test/app:dev'
const [amd, arm] = ['linux/amd64', 'linux/arm64']
const peer = { name: 'b', zone: '' }

function buildOf(seed: string, revision: number, ...platforms: string[]): Build {
  return {
    name,
    revision,
    digest: fakeDigest(seed),
    platforms,
    sizeBytes: 1,
    copies: '1',
    maxDiskPercent: 80,
  }
}

const old = buildOf('old', 1, amd, arm)
const [nextAmd, nextArm] = [buildOf('amd', 2, amd), buildOf('arm', 2, arm)]

/** The builds that a node with a pin of `old` unpins, once a peer has pinned these successors. */
function unpinned(...onPeer: readonly Build[]): Build[] {
  const { changes } = reconcile({
    entries: [nextAmd, nextArm],
    removing: new Map(),
    local: { tags: new Map(), pins: [old] },
    cluster: {
      self: { name: 'a', zone: '' },
      peers: [peer],
      hasAbsentNodes: false,
      holders: () => [],
      tagged: () => [],
      marked: ({ kind, build }) => (kind === 'pinned' && onPeer.includes(build) ? [peer] : []),
      isStored: (digest) => digest === old.digest,
      isDamaged: () => false,
    },
    platform: amd,
    disk: undefined,
    blobsOf: () => undefined,
    isNew: () => false,
    roles: new Map(),
    isPaused: () => false,
    since: new Map(),
    nowMs: 0,
    wallMs: 0,
  })
  return changes.flatMap((change) => (change.type === 'unpin' ? change.build : []))
}

it('an old import stays pinned until each of its platforms has a pinned successor', () => {
  assert.deepEqual(
    [unpinned(), unpinned(nextAmd), unpinned(nextArm), unpinned(nextAmd, nextArm)],
    [[], [], [], [old]],
  )
})
