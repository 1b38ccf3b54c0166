import assert from 'node:assert/strict'
import { it } from 'node:test'
import { exclusionLines } from '../../../lib/tools/check/exclusion-check.ts'

it('suggests a fix for a pattern that never matches because it omits the registry or tag', () => {
  const mirrors = { names: ['docker.io', 'registry:5000'], wildcard: true }
  const told = (...excludeReferences: readonly string[]) =>
    exclusionLines({ excludeReferences }, mirrors).map(({ detail }) => detail.split(': write ')[1])
  assert.deepEqual(told('^nginx$', '^team/secret:', '^nginx:1', '^ghcr\\.io/team/app$'), [
    '^docker\\.io/library/nginx:',
    '^docker\\.io/team/secret:',
    '^docker\\.io/library/nginx:1',
    '^ghcr\\.io/team/app:',
  ])
  const good = [
    '^docker\\.io/team/',
    '^registry:5000/app',
    '^other:5000/app',
    '^ghcr',
    'nightly$',
    '^ghcr\\.io/app:.*$',
    'team/secret',
    ':nightly$',
  ]
  assert.deepEqual(told(...good), [])
})
