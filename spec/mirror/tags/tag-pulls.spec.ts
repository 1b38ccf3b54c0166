import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { PullRecords, type TagPull } from '../../../lib/mirror/tags/pull-records.ts'
import { TagPulls } from '../../../lib/mirror/tags/tag-pulls.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const name = { registry: 'r.test', repository: 'app', tag: '1' }
const build = fakeDigest('build')

function setUp() {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs, wallMs: () => 1e12 + clock.nowMs }
  const pulls = new TagPulls(new PullRecords(), clock)
  function begin(atMs: number, source: TagPull['source'], digest?: TagPull['digest']): void {
    clock.nowMs = atMs
    const facts = { name, source, digest, check: undefined, notes: [], sequence: 1 }
    pulls.begin(facts, source === 'cluster' ? build : undefined)
  }
  /** The store reports the write a moment later. */
  function confirms(writtenMs: number): boolean {
    clock.nowMs = Math.max(clock.nowMs, writtenMs) + 50
    return pulls.confirmation(name, build, 1e12 + writtenMs) !== undefined
  }
  return { begin, confirms }
}

describe("a write of a tag that keeps its build counts as the registry's confirmation", () => {
  it('only during a pull that was left to the registry', () => {
    for (const [source, digest, expected] of [
      ['registry', undefined, true],
      ['registry', build, true],
      ['registry', fakeDigest('other'), false],
      ['unknown', undefined, false],
      ['cluster', undefined, false],
    ] as const) {
      const { begin, confirms } = setUp()
      assert.equal(confirms(0), false)
      begin(1000, source, digest)
      assert.equal(confirms(1500), expected, `${source} ${digest}`)
    }
  })

  it('neither before that pull nor long after it', () => {
    const { begin, confirms } = setUp()
    begin(1000, 'registry')
    assert.deepEqual([990, 1000, 60_000, 61_000].map(confirms), [false, true, true, false])
  })

  it("not if it may be the end of another replica's pull, which the cluster has served in an outage", () => {
    const { begin, confirms } = setUp()
    begin(0, 'cluster')
    begin(100, 'registry')
    assert.equal(confirms(200), false)
    begin(60_000, 'registry')
    assert.equal(confirms(60_100), true)
  })
})
