import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parse as parseToml } from 'smol-toml'
import type { RegistryHosts } from '../../../lib/adapters/hosts-toml/host-entry.ts'
import { foldersOf, hostOfFolder } from '../../../lib/adapters/hosts-toml/hosts-lookup.ts'
import { beforeOf, ownerOf, renderHostsToml } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { mirrorUrl } from '../../../lib/base/config/mirror-url.ts'
import { fc } from '../../support/fast-check.ts'

/** Tables without their null prototype. */
const parse = (text: string) => structuredClone(parseToml(text))

const mirror = {
  url: 'https://127.0.0.1:6443',
  capabilities: ['pull', 'resolve'] as const,
  ca: ['/t/server-ca.crt'],
  client: [['/t/client.crt', '/t/client.key'] as const],
  dialTimeout: '1s',
}
const entry: RegistryHosts = {
  registry: 'docker.io',
  folder: 'docker.io',
  hosts: [mirror],
  server: { url: 'https://registry-1.docker.io' },
  secret: false,
}

describe('the text of hosts.toml', () => {
  it('puts the mirror first and the registry itself as server', () => {
    assert.deepEqual(parse(renderHostsToml(entry, 'nothing')), {
      server: 'https://registry-1.docker.io',
      host: {
        'https://127.0.0.1:6443': {
          capabilities: ['pull', 'resolve'],
          ca: '/t/server-ca.crt',
          client: [['/t/client.crt', '/t/client.key']],
          dial_timeout: '1s',
        },
      },
    })
  })

  it('round-trips arbitrary paths, credentials and patterns', async () => {
    const text = fc.string({ unit: 'binary' })
    await fc.assert(
      fc.property(text, text, text, text, text, (ca, cert, key, authorization, pattern) => {
        const headers = { Authorization: authorization }
        const rewrites = { [pattern]: key }
        const host = { ...mirror, ca: [ca], client: [[cert, key] as const], headers, rewrites }
        const read = parse(renderHostsToml({ ...entry, hosts: [host], server: host }, 'file'))
        const expected = {
          capabilities: ['pull', 'resolve'],
          ca,
          client: [[cert, key]],
          dial_timeout: '1s',
          header: { Authorization: authorization },
          rewrite: { [pattern]: key },
        }
        assert.deepEqual(read, { server: mirror.url, ...expected, host: { [mirror.url]: expected } })
      }),
    )
  })

  it('records its owner and the previous state, and reveals any edit', () => {
    const text = renderHostsToml(entry, 'folder')
    assert.equal(ownerOf(text), 'ours')
    assert.equal(beforeOf(text), 'folder')
    assert.equal(ownerOf(`${text}\n# mine`), 'modified')
    assert.equal(ownerOf(text.replace('pull', 'push')), 'modified')
    assert.equal(ownerOf(text.replace(/^#.*\n/, '')), 'modified')
    assert.equal(ownerOf(text.replaceAll(/#.*/g, '')), 'foreign')
    assert.equal(ownerOf(''), 'foreign')
  })
})

describe('directory lookup and mirror URL', () => {
  for (const [registry, ...folders] of [
    ['docker.io', 'docker.io', '_default'],
    ['r.example.com:5000', 'r.example.com_5000_', 'r.example.com:5000', '_default'],
    ['localhost:443', 'localhost_443_', 'localhost:443', '_default'],
    ['localhost', 'localhost', '_default'],
    ['[2001:db8::1]:5000', '[2001:db8::1]_5000_', '[2001:db8::1]:5000', '_default'],
    ['*', '_default'],
  ] as const) {
    it(`${registry}: ${folders.join(', then ')}`, () => {
      assert.deepEqual(foldersOf(registry), folders)
      assert.equal(hostOfFolder(folders[0]), registry)
    })
  }

  for (const [listen, url] of [
    [['0.0.0.0', 6443], 'https://127.0.0.1:6443'],
    [['::', 7443], 'https://127.0.0.1:7443'],
    [['192.0.2.7', 6443], 'https://192.0.2.7:6443'],
    [['::1', 6443], 'https://[::1]:6443'],
    [['0.0.0.0', 0], undefined],
  ] as const) {
    it(`a mirror that listens on ${listen.join(' ')} has the URL ${url}`, () => {
      assert.equal(mirrorUrl([{ host: listen[0], port: listen[1] }]), url)
    })
  }

  it('prefers loopback among several listen addresses', () => {
    const listen = [
      { host: '192.0.2.7', port: 6443 },
      { host: '127.0.0.1', port: 6444 },
    ]
    assert.equal(mirrorUrl(listen), 'https://127.0.0.1:6444')
  })
})
