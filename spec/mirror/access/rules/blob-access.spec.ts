import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  type BlobAccessRequest,
  type BlobDecision,
  type BlobFacts,
  blobAccess,
} from '../../../../lib/mirror/access/rules/blob-access.ts'
import { type GivenAccess, resolvedAccess } from '../../../support/access-settings.ts'

const from = (repository: string, registry = 'r.test') => ({
  registry,
  repository,
  originals: [repository],
  isPublicPull: false,
})
const usual: GivenAccess & BlobAccessRequest & BlobFacts = {
  private: 'credentials',
  public: { imports: false, repositories: ['r.test/team/open'], duringOutage: false },
  hasNoUpstream: (registry) => registry === 'unguarded.test',
  ...from('team/app'),
  isListedLayer: false,
  isAnonymous: false,
  isStored: false,
  heldUnder: [],
  isInOpenImage: false,
  isLayer: false,
  requestedFrom: [],
}
const layer = { isListedLayer: true, isLayer: true }
const common = { ...layer, isStored: true, heldUnder: ['bank/app', 'team/base'] }
const unguarded = { registry: 'unguarded.test', requestedFrom: [from('team/app')] }

const cases: Record<BlobDecision['reason'], Record<string, Partial<typeof usual>>> = {
  unrestricted: {
    'a stored blob of an unguarded registry': { ...unguarded, isStored: true },
    'a download of an unguarded registry': { ...unguarded, requestedFrom: [] },
  },
  'own-repository': {
    'a blob of the requested repository': { heldUnder: ['bank/app', 'team/app'] },
    'a blob of a rewritten repository': { heldUnder: ['team/app'], repository: 'cache/app' },
  },
  'public-content': {
    'a blob of an open image': { heldUnder: ['bank/app'], isInOpenImage: true },
    'a blob of a public repository': { heldUnder: ['bank/app', 'team/open'] },
  },
  'common-layer': {
    'a listed layer of the same owner': common,
    'a download of the same owner': { ...layer, requestedFrom: [from('team/base')] },
  },
  'own-download': {
    'a download from the requested repository': { requestedFrom: [from('team/app')] },
    'a download from a public repository': { requestedFrom: [from('team/open')] },
    'a download of a public pull': { requestedFrom: [{ ...from('bank/app'), isPublicPull: true }] },
  },
  'other-repository': {
    "a private download under an unguarded registry's name": unguarded,
    'a download that another repository has requested too': {
      requestedFrom: [from('team/app'), from('team/base')],
    },
    'a layer of another owner': { ...common, heldUnder: ['teams/base'] },
    'a layer that the pull does not list': { ...common, isListedLayer: false },
    'a configuration that the pull lists as a layer': { ...common, isLayer: false },
    'a common layer without a client certificate': { ...common, isAnonymous: true },
    'a common layer with a list of private repositories': { ...common, private: ['r.test'] },
    'a common layer under a public name': { ...common, ...from('team/open') },
    'a common layer under a name without an original': { ...common, originals: [] },
    'a download without an original': { ...layer, requestedFrom: [{ ...from('team/base'), originals: [] }] },
    'a download of two owners': { ...layer, requestedFrom: [from('team/base'), from('bank/app')] },
    "a download of the owner's name in another registry": {
      ...layer,
      requestedFrom: [from('team/base', 'other.test')],
    },
  },
  'unknown-source': { 'a listed layer of unknown origin': layer },
}

for (const [reason, rows] of Object.entries(cases)) {
  const isAllowed = reason !== 'other-repository' && reason !== 'unknown-source'
  for (const [title, changes] of Object.entries(rows))
    it(`${isAllowed ? 'serves' : 'refuses'} ${title}`, () => {
      const all = { ...usual, ...changes }
      assert.deepEqual(blobAccess(resolvedAccess(all), all, all), { isAllowed, reason })
    })
}
