import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import {
  activatedHostsWarning,
  lostHostsWarnings,
} from '../../../lib/adapters/hosts-toml/config-path-warnings.ts'
import { renderHostsToml } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { tempFolder } from '../../support/temp-folder.ts'

it('warns about configuration lost by changing config_path, with a fix', async () => {
  await using folder = await tempFolder('lb')
  const [old, certsDir] = [join(folder.path, 'old'), join(folder.path, 'certs.d')]
  const put = async (path: string, text: string) => {
    await mkdir(join(folder.path, path, '..'), { recursive: true })
    await writeFile(join(folder.path, path), text)
  }
  await put('old/a.test/ca.crt', '')
  await put('old/b.test_5000_/hosts.toml', '[host."https://cache.test"]\n')
  await put('old/c.test/ca.crt', '')
  await put('old/d.test/notes', '')
  await put('certs.d/c.test/ca.crt', '')
  const lines = await lostHostsWarnings([old, certsDir], certsDir)
  assert.deepEqual(lines.toSorted(), [
    `containerd no longer reads ${old}/a.test: add this to registries.yaml: configs: {"a.test": {tls: {ca_file: ${old}/a.test/ca.crt}}}`,
    `containerd no longer reads ${old}/b.test_5000_ or its hosts: move it to ${certsDir}, or set certsDir to ${old} in /etc/starling/config.yaml`,
  ])
})

it('warns about a hosts.toml that becomes active, even after it was merged', async () => {
  await using folder = await tempFolder('nr')
  const put = async (name: string, file: string, text: string) => {
    await mkdir(join(folder.path, name), { recursive: true })
    await writeFile(join(folder.path, name, file), text)
  }
  const cache = 'server = "https://cache.test"\n[host]\n'
  const entry = { registry: 'b.test', folder: 'b.test', hosts: [], server: undefined, secret: false }
  await put('c.test', 'hosts.toml', renderHostsToml(entry, 'nothing'))
  await put('d.test', 'ca.crt', '')
  assert.equal(await activatedHostsWarning(folder.path), undefined)
  await put('b.test', 'hosts.toml', renderHostsToml(entry, 'file', { base: cache }))
  await put('a.test_5000_', 'hosts.toml', cache)
  assert.match((await activatedHostsWarning(folder.path)) ?? '', /has ignored .* for a\.test:5000, b\.test$/)
})
