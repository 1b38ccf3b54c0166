import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { buildImage } from '../../support/oci-image.ts'
import { startScriptedRegistry } from '../../support/scripted-registry.ts'

test("the source's 404 is a refusal, although the same host fails with another scheme", async () => {
  const image = await buildImage({ seed: 'hidden', layers: [] })
  let isHidden = false
  await using origin = await startScriptedRegistry('origin', image, [], (_, { response }) => {
    if (isHidden) response.writeHead(404, { 'docker-distribution-api-version': 'registry/2.0' }).end()
    return isHidden
  })
  const urls = [origin.url, origin.url.replace('http:', 'https:')]
  using client = new RegistryClient(async () => urls.map((url) => ({ url: `${url}/v2` })))
  const name = { registry: 'a.test', repository: 'app', reference: '1' }
  const held = [image.root.digest]
  const before = await client.probeImage(name, { held })
  isHidden = true
  const after = await client.probeImage(name, { held, sources: async () => [before.source] })
  assert.deepEqual([before.result, after.result], ['given', 'missing'])
})
