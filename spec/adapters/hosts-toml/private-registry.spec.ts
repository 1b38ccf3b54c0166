import assert from 'node:assert/strict'
import { after, before, it } from 'node:test'
import { type CertsLab, mirror, startCertsLab } from './certs-lab.ts'

let lab: CertsLab
before(async () => {
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

it('the mirror has no resolve capability for a private registry', async () => {
  const certsDir = await lab.lay({})
  const registries = 'mirrors: {r.test: {endpoint: [e.test]}, docker.io: }'
  const config = 'private: [r.test, docker.io/mycompany]\nresolveTags: current\n'
  const { read } = await lab.configure(certsDir, registries, config)
  const { host } = (await read('r.test')) as { host: Record<string, { capabilities: string[] }> }
  assert.deepEqual(
    Object.entries(host).map(([url, { capabilities }]) => [url, capabilities]),
    [
      [mirror, ['pull']],
      ['https://e.test/v2', ['pull', 'resolve']],
    ],
  )
  const hub = (await read('docker.io')) as { host: object }
  assert.ok(`${mirror}/after` in hub.host, 'of Docker Hub only a part is private')
})

it('the mirror resolves the tags of a private registry in which public makes an exception', async () => {
  const resolves = {
    'duringOutage: true': true,
    'repositories: [r.test/base]': true,
    'repositories: [r.test:5000]': false,
  }
  for (const [exception, expected] of Object.entries(resolves)) {
    const config = `private: [r.test]\npublic: {${exception}}\n`
    const { read } = await lab.configure(await lab.lay({}), 'mirrors: {r.test: }', config)
    const { host } = (await read('r.test')) as { host: Record<string, { capabilities: string[] }> }
    assert.equal(host[mirror]?.capabilities.includes('resolve'), expected, exception)
  }
})
