import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { findLikelyTypo, hashPrivate } from '../../../lib/base/config/private-names.ts'
import { privateProblems } from '../../../lib/node/status/private-problems.ts'
import { type GivenAccess, resolvedAccess } from '../../support/access-settings.ts'
import { fakeCatalog, fakeMember } from '../../support/fake-cluster.ts'
import { configWith } from '../../support/fixtures.ts'

/** The first setting is this node's. Undefined stands for a node of an earlier release. */
function reasons(...settings: GivenAccess['private'][]): string[] {
  const members = settings.map((setting, index) => {
    const member = fakeMember(`node-${index}`, { self: index === 0 })
    return {
      ...member,
      record: {
        ...member.record,
        ...(setting && { privateHash: hashPrivate(resolvedAccess({ private: setting })) }),
      },
    }
  })
  const network = {
    membership: { members: () => members },
    catalog: fakeCatalog({ registries: [] }),
    imageAccess: { unverified: () => [], neverResponded: () => false },
  }
  return privateProblems(
    { config: configWith({ private: [] }), mirrors: { names: [], wildcard: true } },
    network,
  ).map(({ reason }) => reason)
}

describe('misconfiguration of private images', () => {
  it('counts nodes of earlier releases as unknown', () =>
    assert.deepEqual(reasons('credentials', undefined, undefined), []))

  it('ignores order and redundant entries', () =>
    assert.deepEqual(reasons(['a.io', 'b.io'], ['b.io', 'a.io/team', 'a.io']), []))

  it('names the minority, or in a tie the node without a setting', () => {
    assert.deepEqual(reasons(['a.io'], 'credentials', 'credentials'), ['node-differs'])
    assert.deepEqual(
      [reasons([], 'credentials'), reasons('credentials', [])],
      [['node-differs'], ['peer-differs']],
    )
  })

  it('advises a proxy unless containerd has failed at the registry too, or the registry responds', () => {
    const registry = 'r.test'
    const network = {
      membership: { members: () => [] },
      catalog: fakeCatalog({ registries: [] }),
      imageAccess: {
        unverified: () => [{ registry, problem: 'refused' }],
        neverResponded: () => false,
      },
    }
    const settings = {
      config: configWith({ private: 'credentials' }),
      mirrors: { names: [], wildcard: true },
    }
    const states = [{ state: 'down' }, { state: 'down', failsForContainerd: true }, { state: 'up' }] as const
    const found = states.flatMap((state) =>
      privateProblems(settings, network, [
        { registry, servedPulls: 0, servedPrivatePulls: 0, failingPulls: [], ...state },
      ]),
    )
    assert.deepEqual(
      found.map(({ problem }) => [problem.registry, problem.fix.includes('HTTPS_PROXY')]),
      [
        [undefined, true],
        [registry, false],
        [undefined, false],
      ],
    )
  })

  it('suggests a missing port, but not a name that is already private', () => {
    assert.equal(findLikelyTypo('a.io', ['a.io'], ['a.io:5000/app']), 'a.io:5000')
    assert.equal(findLikelyTypo('a.io/team1', ['a.io/team1', 'a.io/team2'], ['a.io/team2/app']), undefined)
  })
})
