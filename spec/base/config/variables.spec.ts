// biome-ignore-all lint/suspicious/noTemplateCurlyInString: those are the variables

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { StarlingErrors } from '../../../lib/base/core/errors.ts'
import { assertError } from '../../support/errors.ts'

const parse = (text: string, variables?: Record<string, string>) =>
  parseConfig(text, 'config.yaml', { hostname: 'machine', folder: '/', ...(variables && { variables }) })

describe('variables in config.yaml', () => {
  it('expand to their environment value, which is never parsed as YAML', () => {
    const text = 'node: {name: "${NODE_NAME}"}\nbootstrap:\n  - ${FIRST}:5001\ndataDir: /data/${DIR}'
    const config = parse(text, { NODE_NAME: 'worker-1', FIRST: '192.0.2.1', DIR: 'a: {b}\n# c' })
    assert.equal(config.node.name, 'worker-1')
    assert.deepEqual(config.bootstrap, [{ host: '192.0.2.1', port: 5001 }])
    assert.equal(config.dataDir, '/data/a: {b}\n# c')
  })

  it('support defaults, including empty ones, and escaping with $$', () => {
    const text = 'node: {name: "${NAME:-one}", zone: "${ZONE:-}"}\ndataDir: /$${HOME}/$x'
    assert.deepEqual(parse(text, { ZONE: '' }).node, { name: 'one', zone: '' })
    assert.equal(parse(text, {}).dataDir, '/${HOME}/$x')
  })

  it('are reported with their position if unset', () => {
    assert.throws(
      () => parse('node:\n  name: ${NODE_NAME}\n  zone: ${NODE_ZONE}\n', {}),
      ({ errors: [name, zone] }: StarlingErrors) =>
        assertError(name, { reason: 'unset-variable', line: 2, column: 9, values: ['NODE_NAME'] }) &&
        assertError(zone, { reason: 'unset-variable', line: 3, column: 9, values: ['NODE_ZONE'] }),
    )
  })
})
