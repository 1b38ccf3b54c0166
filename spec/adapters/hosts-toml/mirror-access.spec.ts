import assert from 'node:assert/strict'
import { it } from 'node:test'
import { mirrorAccess } from '../../../lib/adapters/hosts-toml/mirror-access.ts'
import { configWith } from '../../support/fixtures.ts'

it("a node's readers do not depend on containerd's copies of its TLS files", () => {
  const config = configWith({ manageHosts: true, dataDir: '/data', trust: { authority: '/ca' } })
  const { ca, clientCert, clientKey } = mirrorAccess(config)
  for (const file of [ca, clientCert, clientKey]) assert.ok(file.startsWith('/data/'), file)
})
