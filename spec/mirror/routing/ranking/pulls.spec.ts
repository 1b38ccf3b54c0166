import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Pulls } from '../../../../lib/mirror/routing/ranking/pulls.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const name = { registry: 'registry.test', repository: 'team/app' }
const manifests: Record<string, string[]> = {
  index: ['amd64', 'arm64'],
  amd64: ['base', 'amd64 layer'],
  arm64: ['arm64 layer'],
  v2: ['base', 'v2 layer'],
}

/** Containerd's requests, one every 10 ms. */
function containerd() {
  const pulls = new Pulls()
  const clock = { nowMs: 0 }
  const blobOf = (blob: string) => ({ ...name, digest: fakeDigest(blob) })
  function get(blob: string) {
    clock.nowMs += 10
    for (const { pull, digest } of pulls.unread(blobOf(blob), clock.nowMs)) {
      const [, children = []] = Object.entries(manifests).find(([one]) => fakeDigest(one) === digest) ?? []
      pull.manifestRead(digest, { mediaType: '', children: children.map((one) => fakeDigest(one)) })
    }
    const pull = pulls.assign(blobOf(blob), clock.nowMs)
    pull.requested(fakeDigest(blob), { lost: [], isManifest: blob in manifests }, clock.nowMs)
    assert.equal(pulls.of(blobOf(blob)), pull)
    return pull
  }
  const head = (root?: string) =>
    pulls.begin(name, ++clock.nowMs, undefined, root === undefined ? undefined : fakeDigest(root))
  return { pulls, clock, head, get }
}

for (const resolver of ['registry', 'mirror']) {
  const root = (blob: string) => (resolver === 'mirror' ? blob : undefined)

  test(`a replica joins the running pull at any step, if the ${resolver} resolves the tag`, () => {
    const { pulls, head, get } = containerd()
    const pull = head(root('index'))
    for (const blob of ['index', 'amd64', 'base', 'amd64 layer']) {
      assert.equal(get(blob), pull)
      head(root('index'))
    }
    assert.equal(pulls.hasOtherImages(pull), false)
  })

  test(`a retry gets a new record with the stored manifests, if the ${resolver} resolves the tag`, () => {
    const { pulls, clock, head, get } = containerd()
    head(root('index'))
    for (const blob of ['index', 'amd64', 'base']) get(blob)
    clock.nowMs += 20_000
    const retry = head(root('index'))
    assert.equal(get('base'), retry)
    assert.deepEqual([retry.includes(fakeDigest('amd64 layer')), pulls.hasOtherImages(retry)], [true, false])
  })

  test(`two concurrent tags keep their own records, if the ${resolver} resolves them`, () => {
    const { pulls, head, get } = containerd()
    for (const blob of ['index', 'v2']) head(root(blob))
    const [first, second] = [get('index'), get('v2')]
    assert.notEqual(first, second)
    assert.equal(get('amd64'), first)
    assert.equal(get('v2 layer'), second)
    assert.equal(get('amd64 layer'), first)
    assert.deepEqual([pulls.hasOtherImages(first), pulls.hasOtherImages(second)], [true, true])
  })
}

test('a common layer belongs to the current pull, not to an earlier tag', () => {
  const { pulls, head, get } = containerd()
  head()
  for (const blob of ['amd64', 'base']) get(blob)
  const current = head()
  for (const blob of ['v2', 'base']) assert.equal(get(blob), current)
  assert.equal(pulls.hasOtherImages(current), false)
})

test("a pull that reads every platform's manifest cannot rely on one leader", () => {
  const { pulls, head, get } = containerd()
  const pull = head()
  for (const blob of ['index', 'amd64', 'arm64']) get(blob)
  assert.equal(pulls.hasOtherImages(pull), true)
})
