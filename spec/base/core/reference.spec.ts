import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import {
  canonicalName,
  canonicalRegistry,
  formatReference,
  formatStoredName,
  isRegistryHost,
  OfferFilter,
  parseReference,
  parseStoredName,
  tryParseReference,
} from '../../../lib/base/core/reference.ts'
import { fc } from '../../support/fast-check.ts'

const hex = 'a'.repeat(64)

describe('image references', () => {
  const good: readonly [string, string, string, string | undefined, boolean][] = [
    ['docker.io/library/alpine:3', 'docker.io', 'library/alpine', '3', false],
    ['alpine', 'docker.io', 'library/alpine', undefined, false],
    ['me/tool:1', 'docker.io', 'me/tool', '1', false],
    ['index.docker.io/library/alpine:3', 'docker.io', 'library/alpine', '3', false],
    ['registry.example.com:5000/a/b/c:v1.2', 'registry.example.com:5000', 'a/b/c', 'v1.2', false],
    ['localhost/x:1', 'localhost', 'x', '1', false],
    ['localhost:5000/x', 'localhost:5000', 'x', undefined, false],
    ['[::1]:5000/x:1', '[::1]:5000', 'x', '1', false],
    [`quay.io/a/b@sha256:${hex}`, 'quay.io', 'a/b', undefined, true],
    [`quay.io/a/b:1@sha256:${hex}`, 'quay.io', 'a/b', '1', true],
    ['Quay.IO/a/b:1', 'quay.io', 'a/b', '1', false],
    ['quay.io/a__b/c-d--e.f:1', 'quay.io', 'a__b/c-d--e.f', '1', false],
  ]
  for (const [name, registry, repository, tag, hasDigest] of good) {
    it(`reads ${name}`, () => {
      const reference = parseReference(name)
      assert.deepEqual(
        [reference.registry, reference.repository, reference.tag, reference.digest !== undefined],
        [registry, repository, tag, hasDigest],
      )
    })
  }

  it('treats the first component of a stored name as the host, even without a dot', () => {
    const parts = (name: string) => {
      const { registry, repository, tag } = parseStoredName(name) ?? {}
      return [registry, repository, tag]
    }
    assert.deepEqual(parts('myhost/app:1'), ['myhost', 'app', '1'])
    assert.deepEqual(parts('docker.io/library/app:1'), ['docker.io', 'library/app', '1'])
    assert.deepEqual(parts('app:1'), ['docker.io', 'library/app', '1'])
    for (const name of ['bad_host/app:1', '/app', `sha256:${hex}`, 'import-2026-01-01@sha256:x']) {
      assert.equal(parseStoredName(name), undefined, name)
    }
  })

  const bad = [
    '',
    'quay.io/',
    'quay.io/A/b:1',
    'quay.io/a//b',
    'quay.io/../etc:1',
    'quay.io/a:',
    'quay.io/a:-x',
    'quay.io/a@sha256:abc',
    'quay.io/a@',
    'exa mple.com/a:1',
    '-x.com/a:1',
    `quay.io/${'a'.repeat(256)}`,
    `quay.io/${'a'.repeat(2000)}`,
    'quay.io/a\0b:1',
    `sha256:${hex}`,
  ]
  for (const name of bad) {
    it(`rejects ${JSON.stringify(name.slice(0, 40))} with a one-line error`, () => {
      assert.equal(tryParseReference(name), undefined)
      assert.throws(
        () => parseReference(name),
        (error) =>
          error instanceof StarlingError &&
          error.code === 'REFERENCE_INVALID' &&
          !error.format().includes('\n'),
      )
    })
  }

  it('round-trips through formatting', () => {
    for (const [name] of good) {
      const reference = parseReference(name)
      assert.deepEqual(parseReference(formatStoredName(reference)), reference)
    }
  })

  it('round-trips or rejects any string without throwing', async () => {
    await fc.assert(
      fc.property(fc.string({ maxLength: 80 }), (name) => {
        const reference = tryParseReference(name)
        if (reference !== undefined) assert.deepEqual(parseReference(formatStoredName(reference)), reference)
      }),
    )
  })

  it("keeps the spellings that CRI distinguishes, and maps each to the cluster's name", () => {
    const canonical = 'docker.io/library/app:1'
    const kept = ['registry-1.docker.io/library/app:1', 'registry-1.docker.io/app:1', 'Index.Docker.io/app:1']
    for (const name of [...kept, 'app:1', 'docker.io/app:1', 'index.docker.io/app:1']) {
      const reference = parseReference(name)
      const stored = formatStoredName(reference)
      assert.deepEqual(
        [stored, canonicalName(stored), formatReference(reference)],
        [kept.includes(name) ? name : canonical, canonical, canonical],
      )
    }
  })

  it('recognizes registry hosts', () => {
    for (const host of ['docker.io', 'a:5000', '[::1]:5000', '10.0.0.1'])
      assert.ok(isRegistryHost(host), host)
    for (const host of ['', 'a b', 'a/b', 'a:', 'a:123456', '*', '.a', 'a..b'])
      assert.ok(!isRegistryHost(host), host)
    assert.equal(canonicalRegistry('registry-1.docker.io'), 'docker.io')
  })
})

describe('offer filter', () => {
  it('excludes only latest by default', () => {
    const filter = new OfferFilter()
    assert.ok(!filter.offers('docker.io', 'library/a', 'latest'))
    assert.ok(filter.offers('docker.io', 'library/a', 'latest-1'))
    assert.ok(filter.offers('docker.io', 'library/latest', '1'))
  })

  it('supports exclusion patterns and sharing latest', () => {
    const filter = new OfferFilter({ excluded: [/^quay\.io\/secret\//], shareLatest: true })
    assert.ok(!filter.offers('quay.io', 'secret/a', '1'))
    assert.ok(filter.offers('quay.io', 'open/a', 'latest'))
  })

  it('excludes content that matches a pattern, but not the content of latest', () => {
    const filter = new OfferFilter({ excluded: [/^a\.io\/team\/.+:.+$/, /^a\.io\/app:/, /:nightly$/] })
    assert.ok(!new OfferFilter().excludes('a.io', 'app', 'latest'))
    assert.deepEqual(
      ['nightly', '1', undefined].map((tag) => filter.excludes('a.io', 'other', tag)),
      [true, false, false],
    )
    for (const repository of ['team/x', 'app']) assert.ok(filter.excludes('a.io', repository), repository)
  })
})
