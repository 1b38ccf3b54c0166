import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  type ImageFacts,
  type ImageReason,
  imageAccess,
  isGuarded,
  isListedPrivate,
} from '../../../../lib/mirror/access/rules/image-access.ts'
import { type GivenAccess, resolvedAccess } from '../../../support/access-settings.ts'

const name = { registry: 'r.test', repository: 'team/app' }
const list = { private: ['r.test/team'] }
const credentials = { private: 'credentials' } as const
const except = (settings: GivenAccess, exceptions: Partial<GivenAccess['public']>): GivenAccess => ({
  ...settings,
  public: { imports: false, repositories: [], duringOutage: false, ...exceptions },
})

const served = { verdict: { isPublic: true, isVerified: true } }
const refused = { verdict: { isPublic: false, isVerified: true } }
const offlineImport = { importProof: 'presumed', hasNeverResponded: true } as const

function table(
  title: string,
  settings: GivenAccess,
  rows: readonly [ImageFacts, 'open' | 'closed', ImageReason][],
) {
  describe(title, () => {
    for (const [facts, state, reason] of rows)
      it(`an image is ${state} with ${JSON.stringify(facts)}`, () =>
        assert.deepEqual(imageAccess(resolvedAccess(settings), name, facts), {
          isOpen: state === 'open',
          reason,
        }))
  })
}

table('without private', {}, [[refused, 'open', 'unrestricted']])
table('in a public repository of a list', except(list, { repositories: ['r.test/team/app'] }), [
  [{}, 'open', 'unrestricted'],
])
table('in a public repository', except(credentials, { repositories: ['r.test/team'] }), [
  [refused, 'open', 'public-repository'],
])
table('without an upstream', { ...credentials, hasNoUpstream: () => true }, [[{}, 'open', 'unrestricted']])
table(
  'without the upstream that has withheld an image',
  { ...credentials, hasNoUpstream: () => true, hasWithheld: () => true },
  [[{ hosts: 'none' }, 'closed', 'unverified']],
)

table('with private: credentials', credentials, [
  [{}, 'closed', 'unverified'],
  [served, 'closed', 'private'],
  [refused, 'closed', 'private'],
  [{ ...refused, wasServed: true }, 'open', 'public'],
  [{ hosts: 'none' }, 'open', 'air-gapped'],
  [{ wasServed: true, withdrawal: 'refused', hosts: 'none' }, 'closed', 'private'],
  [{ wasServed: true, withdrawal: 'blocked', hosts: 'none' }, 'closed', 'blocked'],
  [{ hosts: 'unknown' }, 'closed', 'hosts-unknown'],
  [{ importProof: 'confirmed' }, 'closed', 'import-not-shared'],
  [offlineImport, 'closed', 'import-not-shared'],
])

table('with public.imports', except(credentials, { imports: true }), [
  [{ importProof: 'confirmed' }, 'open', 'public-import'],
  [{ importProof: 'confirmed', withdrawal: 'blocked' }, 'open', 'public-import'],
  [{ importProof: 'built' }, 'open', 'public-import'],
  [{ importProof: 'presumed' }, 'closed', 'unverified'],
  [{ hasNeverResponded: true }, 'closed', 'unverified'],
  [offlineImport, 'open', 'air-gapped'],
  [{ ...offlineImport, ...refused }, 'closed', 'private'],
])

table('a withdrawn one', credentials, [
  [{ wasServed: true, withdrawal: 'refused' }, 'closed', 'private'],
  [{ ...refused, withdrawal: 'blocked' }, 'closed', 'blocked'],
])

it('a list covers only complete registry names and path components', () => {
  assert.deepEqual(
    ['r.test', 'r.te'].map((registry) => isGuarded(resolvedAccess(list), registry)),
    [true, false],
  )
  assert.equal(isListedPrivate(resolvedAccess(list), name), true)
  assert.equal(isListedPrivate(resolvedAccess(list), { ...name, repository: 'teams/app' }), false)
  assert.equal(isListedPrivate(resolvedAccess(credentials), name), false)
})
