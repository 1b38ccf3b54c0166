import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { isUnderPrefix } from '../../../lib/base/core/prefixes.ts'

it('a Docker Hub name without a user also means the official image, unless it ends in a wildcard', () => {
  const names = ['docker.io/nginx', 'index.docker.io/redis', 'docker.io/node/*', 'r.test/alpine']
  const document = {
    keepUsed: { enabled: true, budget: '20Gi', exclude: names },
    keep: names.map((images) => ({ images, copies: 3 })),
  }
  const { keepUsed, keep } = parseConfig(JSON.stringify(document), 'config.yaml', { hostname: 'node' })
  assert.deepEqual(keepUsed?.budget, { bytes: 20 * 2 ** 30 })
  const repositories = ['library/nginx', 'nginx/unit', 'library/redis', 'library/node', 'library/alpine']
  for (const prefixes of [keepUsed?.exclude ?? [], keep?.rules.map(({ images }) => images) ?? []])
    assert.deepEqual(
      repositories.filter((repository) => isUnderPrefix(prefixes, 'docker.io', repository)),
      repositories.slice(0, 3),
    )
})
