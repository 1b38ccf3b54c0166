import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { StarlingError } from '../../../lib/base/core/errors.ts'
import { imageAccess } from '../../../lib/mirror/access/rules/image-access.ts'

const configOf = (text: string) => parseConfig(text, 'c.yaml', { hostname: 'h' })

describe('private', () => {
  for (const [written, registry, repository, expected] of [
    ['[registry.example.com]', 'registry.example.com', 'team/app', true],
    ['registry.example.com', 'registry.example.com', 'team/app', true],
    ['[registry.example.com]', 'registry.example.com:5000', 'team/app', false],
    ['[registry.example.com:5000]', 'registry.example.com:5000', 'app', true],
    ['[docker.io/mycompany]', 'docker.io', 'mycompany/app', true],
    ['[docker.io/mycompany]', 'docker.io', 'mycompany2/app', false],
    ['[docker.io/mycompany]', 'docker.io', 'library/alpine', false],
    ['[docker.io/mycompany/app]', 'docker.io', 'mycompany/app', true],
    ['["https://Index.Docker.io/MyCompany/*"]', 'docker.io', 'mycompany/app', true],
    ['[docker.io/mycompany, ghcr.io]', 'quay.io', 'mycompany/app', false],
    ['[]', 'docker.io', 'mycompany/app', false],
  ] as const) {
    it(`${written}: ${registry}/${repository} is ${expected ? 'private' : 'public'}`, () => {
      assert.equal(
        imageAccess(configOf(`private: ${written}\n`).access, { registry, repository }).isOpen,
        !expected,
      )
    })
  }

  it('credentials shares imports unless public.imports is false', () => {
    const read = (text: string) => {
      const config = configOf(`private: ${text}`)
      return [config.access.mode, config.access.sharesImports]
    }
    assert.deepEqual(read('credentials\npublic: {duringOutage: true}'), ['credentials', true])
    assert.deepEqual(read('credentials\npublic: {imports: false}'), ['credentials', false])
  })

  for (const [written, message] of [
    ['mycompany', /^c\.yaml:1:10: private .*on Docker Hub it is docker\.io\/mycompany;/],
    ['[mycompany/app]', /^c\.yaml:1:11: .* docker\.io\/mycompany\/app;/],
    ['[auto]', /^c\.yaml:1:11: .* private: credentials/],
    ['auto', /the value auto of private has been removed/],
    ['["*"]', /^c\.yaml:1:11: private\[0\] .*"\*"/],
    ['true', /private must be .*, not true/],
  ] as const) {
    it(`rejects ${written} with a hint`, () =>
      assert.throws(
        () => configOf(`private: ${written}\n`),
        (error: StarlingError) => {
          assert.match(error.format(), message)
          return true
        },
      ))
  }
})
