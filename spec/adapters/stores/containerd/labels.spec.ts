import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { originOf } from '../../../../lib/adapters/stores/containerd/labels.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'

const sourcesOf = (...[labels, filter]: readonly [Record<string, string>, OfferFilter?]) =>
  originOf('k8s.io', labels, undefined, filter).sources
const prefix = 'containerd.io/distribution.source.'

describe('sources of a blob', () => {
  it('are the registries of its labels, sorted, in their canonical form', () => {
    assert.deepEqual(
      sourcesOf({
        [`${prefix}registry.test`]: 'team/app,team/other',
        [`${prefix}registry-1.docker.io`]: 'library/app',
        [`${prefix}docker.io`]: 'library/app',
        [`${prefix}10.0.0.1`]: 'app',
        'containerd.io/gc.ref.content.0': 'sha256:…',
      }),
      ['10.0.0.1', 'docker.io', 'registry.test'],
    )
  })

  it('omit a registry whose repositories are all excluded', () => {
    const filter = new OfferFilter({ excluded: [/\/secret\//] })
    const labels = { [`${prefix}a.test`]: 'secret/a,secret/b', [`${prefix}b.test`]: 'secret/a,open/b' }
    assert.deepEqual(sourcesOf(labels, filter), ['b.test'])
  })

  it('omit invalid hosts and are limited in number', () => {
    assert.deepEqual(sourcesOf({ [prefix]: 'x', [`${prefix}a b`]: 'x', [`${prefix}../x`]: 'x' }), [])
    const many = Object.fromEntries(
      Array.from({ length: 1000 }, (_, index) => [`${prefix}r${index}.test`, 'x']),
    )
    assert.equal(sourcesOf(many).length, 64)
  })

  it('are merged across namespaces', () => {
    const [a, b] = [{ [`${prefix}a.test`]: 'x' }, { [`${prefix}a.test`]: 'x', [`${prefix}b.test`]: 'y,z' }]
    const joined = { sources: ['a.test', 'b.test'], repositories: ['a.test/x', 'b.test/y', 'b.test/z'] }
    assert.deepEqual(originOf('k8s.io', a, originOf('k8s.io', b, undefined)), joined)
    assert.deepEqual(originOf('k8s.io', {}, originOf('k8s.io', b, undefined)), joined)
    assert.deepEqual(originOf('k8s.io', {}, undefined), { sources: [] })
  })

  it("show that Docker's copy has none, in either order of the namespaces", () => {
    const labels = { [`${prefix}a.test`]: 'x' }
    const merged = [
      originOf('k8s.io', labels, originOf('moby', {}, undefined)),
      originOf('moby', {}, originOf('k8s.io', labels, undefined)),
      originOf('k8s.io', {}, originOf('moby', labels, undefined)),
    ]
    assert.deepEqual(
      merged.map(({ isUnsourcedInDocker }) => isUnsourcedInDocker),
      [true, true, undefined],
    )
  })
})
