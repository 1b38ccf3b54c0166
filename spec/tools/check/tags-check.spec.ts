import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { tagLines } from '../../../lib/tools/check/tags-check.ts'
import { codedLine } from '../../support/problems.ts'

it('warns about a registry in resolveTags that is not mirrored', async () => {
  const config = parseConfig('resolveTags: {docker: false}\n', 'c.yaml', { hostname: 'h' })
  const lines = async (mirrors: string) =>
    tagLines(config, parseRegistries(`mirrors: {${mirrors}}`, 'r.yaml'))
  assert.match(
    (await lines('docker.io: ')).map(codedLine).join('\n'),
    /^CONFIG_INEFFECTIVE .* docker,.*\/registries\.yaml$/,
  )
  assert.deepEqual(await lines('docker: , docker.io: '), [])
})
