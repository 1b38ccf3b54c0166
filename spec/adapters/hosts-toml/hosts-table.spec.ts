import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parse as parseToml } from 'smol-toml'
import { hostOfFolder } from '../../../lib/adapters/hosts-toml/hosts-lookup.ts'
import { renderHostsToml } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { desiredHosts, type HostsOptions } from '../../../lib/adapters/hosts-toml/registry-hosts.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { contactedHosts } from './k3s-model.ts'

/*
 * The complete content of hosts.toml, following containerd (docs/hosts.md) and K3s ("Private Registry Configuration").
 * Each row runs with and without the mirror, and with and without the default endpoint.
 */

const access = { url: 'https://127.0.0.1:6443', ca: '/ca', clientCert: '/crt', clientKey: '/key' }
const pull = { capabilities: ['pull', 'resolve'] }
const mirror = { ...pull, ca: '/ca', client: [['/crt', '/key']], dial_timeout: '1s' }
const hub = 'https://registry-1.docker.io'
const basic = (pair: string) => ({ header: { Authorization: `Basic ${btoa(pair)}` } })

const tagPolicies = [{}, { isPrivate: () => true }]

type Files = Readonly<Record<string, object>>

/** The content of each file, by registry. */
function filesOf(
  text: string,
  shared: boolean,
  disableDefaultEndpoint: boolean,
  policy: Partial<HostsOptions> = {},
): Files {
  const desired = desiredHosts(parseRegistries(text, 'r.yaml'), {
    mirror: shared ? access : undefined,
    disableDefaultEndpoint,
    ...policy,
  })
  return Object.fromEntries(
    desired.map((hosts) => [
      hostOfFolder(hosts.folder),
      structuredClone(parseToml(renderHostsToml(hosts, 'nothing'))),
    ]),
  )
}

/** The expected files with and without the mirror, and the same two with the default endpoint disabled. */
interface Row {
  readonly text: string
  readonly shared: Files
  readonly alone: Files
  readonly sharedOnly: Files
  readonly aloneOnly: Files
}

const M = { [access.url]: mirror }
const at = (url: string, more: object = {}) => ({ [url]: { ...pull, ...more } })
const top = (server: string, more: object = {}) => ({ server, ...pull, ...more })
const onlyMirror = { ...top(access.url), ...mirror, host: {} }

const tls = '{ca_file: /x, cert_file: /c, key_file: /k}'
const tlsKeys = { ca: '/x', client: [['/c', '/k']] }
const fallback = (files: Files): Pick<Row, 'sharedOnly' | 'aloneOnly'> => ({
  sharedOnly: files,
  aloneOnly: files,
})

const rows: Readonly<Record<string, Row>> = {
  'a key without a value': {
    text: 'mirrors: {a.io: }',
    shared: { 'a.io': { server: 'https://a.io', host: M } },
    alone: {},
    sharedOnly: { 'a.io': onlyMirror },
    aloneOnly: {},
  },
  'Docker Hub by another name': {
    text: 'mirrors: {index.docker.io: }',
    shared: {
      'docker.io': { server: hub, host: M },
      'index.docker.io': { server: hub, host: M },
    },
    alone: {},
    sharedOnly: { 'docker.io': { server: hub, host: M }, 'index.docker.io': onlyMirror },
    aloneOnly: {},
  },
  'endpoints in their order': {
    text: 'mirrors: {a.io: {endpoint: [f, "http://e:80"]}}',
    shared: {
      'a.io': { server: 'https://a.io', host: { ...M, ...at('https://f/v2'), ...at('http://e:80/v2') } },
    },
    alone: { 'a.io': { server: 'https://a.io', host: { ...at('https://f/v2'), ...at('http://e:80/v2') } } },
    sharedOnly: { 'a.io': { ...top('http://e:80/v2'), host: { ...M, ...at('https://f/v2') } } },
    aloneOnly: { 'a.io': { ...top('http://e:80/v2'), host: at('https://f/v2') } },
  },
  'an endpoint with a path, a query and user info': {
    text: 'mirrors: {a.io: {endpoint: ["http://u:p@E:80/x/?y=Z"]}}',
    shared: {
      'a.io': {
        server: 'https://a.io',
        host: { ...M, ...at('http://u:p@E:80/x/?y=Z', { override_path: true }) },
      },
    },
    alone: {
      'a.io': { server: 'https://a.io', host: at('http://u:p@E:80/x/?y=Z', { override_path: true }) },
    },
    sharedOnly: { 'a.io': { ...top('http://u:p@E:80/x/?y=Z', { override_path: true }), host: M } },
    aloneOnly: { 'a.io': { ...top('http://u:p@E:80/x/?y=Z', { override_path: true }), host: {} } },
  },
  'an endpoint with TLS files and a password': {
    text: `mirrors: {a.io: {endpoint: ["e:5000"]}}\nconfigs: {"e:5000": {tls: ${tls}, auth: {username: u, password: p}}}`,
    shared: {
      'a.io': {
        server: 'https://a.io',
        host: { ...M, ...at('https://e:5000/v2', { ...tlsKeys, ...basic('u:p') }) },
      },
      'e:5000': { server: 'https://e:5000', ...tlsKeys, ...basic('u:p'), host: {} },
    },
    alone: {
      'a.io': { server: 'https://a.io', host: at('https://e:5000/v2', { ...tlsKeys, ...basic('u:p') }) },
      'e:5000': { server: 'https://e:5000', ...tlsKeys, ...basic('u:p'), host: {} },
    },
    sharedOnly: {
      'a.io': { ...top('https://e:5000/v2', { ...tlsKeys, ...basic('u:p') }), host: M },
      'e:5000': { server: 'https://e:5000', ...tlsKeys, ...basic('u:p'), host: {} },
    },
    aloneOnly: {
      'a.io': { ...top('https://e:5000/v2', { ...tlsKeys, ...basic('u:p') }), host: {} },
      'e:5000': { server: 'https://e:5000', ...tlsKeys, ...basic('u:p'), host: {} },
    },
  },
  'a prefix, which also applies to the registry as the last endpoint': {
    text: 'mirrors: {a.io: {endpoint: [e, a.io], rewrite: {"^(.*)$": "p/$1"}}}',
    shared: {
      'a.io': {
        server: 'https://a.io/v2/p',
        override_path: true,
        host: { ...M, ...at('https://e/v2/p', { override_path: true }) },
      },
    },
    alone: {
      'a.io': {
        server: 'https://a.io/v2/p',
        override_path: true,
        host: at('https://e/v2/p', { override_path: true }),
      },
    },
    sharedOnly: {
      'a.io': {
        ...top('https://a.io/v2/p', { override_path: true }),
        host: { ...M, ...at('https://e/v2/p', { override_path: true }) },
      },
    },
    aloneOnly: {
      'a.io': {
        ...top('https://a.io/v2/p', { override_path: true }),
        host: at('https://e/v2/p', { override_path: true }),
      },
    },
  },
  'a general rewrite, which never applies to the mirror': {
    text: String.raw`mirrors: {a.io: {endpoint: [e], rewrite: {'^x\.("y")/(.*)$': 'z/$2'}}}`,
    shared: {
      'a.io': {
        server: 'https://a.io',
        host: { ...M, ...at('https://e/v2', { rewrite: { '^x\\.("y")/(.*)$': 'z/$2' } }) },
      },
    },
    alone: {
      'a.io': {
        server: 'https://a.io',
        host: at('https://e/v2', { rewrite: { '^x\\.("y")/(.*)$': 'z/$2' } }),
      },
    },
    sharedOnly: { 'a.io': { ...top('https://e/v2', { rewrite: { '^x\\.("y")/(.*)$': 'z/$2' } }), host: M } },
    aloneOnly: { 'a.io': { ...top('https://e/v2', { rewrite: { '^x\\.("y")/(.*)$': 'z/$2' } }), host: {} } },
  },
  'a registry under configs keeps its default endpoint': {
    text: `mirrors: {a.io: {endpoint: [e]}}\nconfigs: {a.io: {tls: ${tls}}}`,
    shared: { 'a.io': { server: 'https://a.io', ...tlsKeys, host: { ...M, ...at('https://e/v2') } } },
    alone: { 'a.io': { server: 'https://a.io', ...tlsKeys, host: at('https://e/v2') } },
    sharedOnly: { 'a.io': { server: 'https://a.io', ...tlsKeys, host: { ...M, ...at('https://e/v2') } } },
    aloneOnly: { 'a.io': { server: 'https://a.io', ...tlsKeys, host: at('https://e/v2') } },
  },
  'settings without a mirror': {
    text: 'configs: {a.io: {tls: {insecure_skip_verify: true}, auth: {auth: dTpw}}}',
    shared: { 'a.io': { server: 'https://a.io', skip_verify: true, ...basic('u:p'), host: {} } },
    alone: { 'a.io': { server: 'https://a.io', skip_verify: true, ...basic('u:p'), host: {} } },
    ...fallback({ 'a.io': { server: 'https://a.io', skip_verify: true, ...basic('u:p'), host: {} } }),
  },
  'Docker Hub: settings for registry-1.docker.io override those for docker.io': {
    text: 'configs: {docker.io: {auth: {username: no, password: p}}, registry-1.docker.io: {tls: {ca_file: /x}}}',
    shared: { 'docker.io': { server: hub, ca: '/x', host: {} } },
    alone: { 'docker.io': { server: hub, ca: '/x', host: {} } },
    ...fallback({ 'docker.io': { server: hub, ca: '/x', host: {} } }),
  },
  'the wildcard with endpoints': {
    text: 'mirrors: {"*": {endpoint: [e, f]}}',
    shared: { '*': { server: '', host: { ...M, ...at('https://e/v2'), ...at('https://f/v2') } } },
    alone: { '*': { server: '', host: { ...at('https://e/v2'), ...at('https://f/v2') } } },
    sharedOnly: { '*': { ...top('https://f/v2'), host: { ...M, ...at('https://e/v2') } } },
    aloneOnly: { '*': { ...top('https://f/v2'), host: at('https://e/v2') } },
  },
  'the wildcard and a registry under configs, which gets its own file': {
    text: 'mirrors: {"*": }\nconfigs: {a.io: {tls: {ca_file: /x}}}',
    shared: { '*': { server: '', host: M }, 'a.io': { server: 'https://a.io', ca: '/x', host: M } },
    alone: { 'a.io': { server: 'https://a.io', ca: '/x', host: {} } },
    sharedOnly: { '*': onlyMirror, 'a.io': { server: 'https://a.io', ca: '/x', host: M } },
    aloneOnly: { 'a.io': { server: 'https://a.io', ca: '/x', host: {} } },
  },
  'wildcard TLS settings apply, but wildcard credentials do not': {
    text: 'mirrors: {"*": }\nconfigs: {"*": {tls: {ca_file: /x}, auth: {username: u, password: p}}}',
    shared: { '*': { server: '', ca: '/x', host: M } },
    alone: { '*': { server: '', ca: '/x', host: {} } },
    // Wildcard settings do not keep the default endpoint enabled.
    sharedOnly: { '*': onlyMirror },
    aloneOnly: {},
  },
  'a localhost registry has its endpoints and is not shared': {
    text: 'mirrors: {"localhost:5000": {endpoint: [e]}, "127.0.0.1:5001": }',
    shared: { 'localhost:5000': { server: 'http://localhost:5000', host: at('https://e/v2') } },
    alone: { 'localhost:5000': { server: 'http://localhost:5000', host: at('https://e/v2') } },
    ...fallback({ 'localhost:5000': { ...top('https://e/v2'), host: {} } }),
  },
  'the local mirror listed as an endpoint is not duplicated': {
    text: 'mirrors: {a.io: {endpoint: ["https://127.0.0.1:6443", e]}, b.io: {endpoint: ["https://127.0.0.1:6443/v2"]}}',
    shared: {
      'a.io': { server: 'https://a.io', host: { ...M, ...at('https://e/v2') } },
      'b.io': { server: 'https://b.io', host: M },
    },
    alone: {
      'a.io': { server: 'https://a.io', host: { ...at('https://127.0.0.1:6443/v2'), ...at('https://e/v2') } },
      'b.io': { server: 'https://b.io', host: at('https://127.0.0.1:6443/v2') },
    },
    sharedOnly: { 'a.io': { ...top('https://e/v2'), host: M }, 'b.io': onlyMirror },
    aloneOnly: {
      'a.io': { ...top('https://e/v2'), host: at('https://127.0.0.1:6443/v2') },
      'b.io': { ...top('https://127.0.0.1:6443/v2'), host: {} },
    },
  },
  'names of Object.prototype properties': {
    text: 'mirrors: {constructor: {endpoint: [toString], rewrite: {constructor: valueOf}}}',
    shared: {
      constructor: {
        server: 'https://constructor',
        host: { ...M, ...at('https://toString/v2', { rewrite: { constructor: 'valueOf' } }) },
      },
    },
    alone: {
      constructor: {
        server: 'https://constructor',
        host: at('https://toString/v2', { rewrite: { constructor: 'valueOf' } }),
      },
    },
    sharedOnly: {
      constructor: { ...top('https://toString/v2', { rewrite: { constructor: 'valueOf' } }), host: M },
    },
    aloneOnly: {
      constructor: { ...top('https://toString/v2', { rewrite: { constructor: 'valueOf' } }), host: {} },
    },
  },
}

describe('the complete hosts.toml', () => {
  for (const [what, row] of Object.entries(rows)) {
    it(`${what}: shared`, () => assert.deepEqual(filesOf(row.text, true, false), row.shared))
    it(`${what}: not shared`, () => assert.deepEqual(filesOf(row.text, false, false), row.alone))
    it(`${what}: shared, default disabled`, () =>
      assert.deepEqual(filesOf(row.text, true, true), row.sharedOnly))
    it(`${what}: not shared, default disabled`, () =>
      assert.deepEqual(filesOf(row.text, false, true), row.aloneOnly))
    it(`${what}: means the same to upstream containerd and the K3s fork`, () => {
      const both = [true, false]
      const variants = both.flatMap((shared) =>
        both.flatMap((disabled) => tagPolicies.map((policy) => filesOf(row.text, shared, disabled, policy))),
      )
      for (const file of variants.flatMap(Object.values))
        assert.deepEqual(contactedHosts(file, 'fork'), contactedHosts(file, 'upstream'))
    })
  }

  it('lists hosts in the configured order', () => {
    const [file] = desiredHosts(parseRegistries('mirrors: {a.io: {endpoint: [z, b, y, a.io]}}', 'r'), {
      mirror: access,
      disableDefaultEndpoint: false,
    })
    assert.ok(file)
    const order = [...renderHostsToml(file, 'nothing').matchAll(/^\[host\."(.*)"\] #/gm)].map(
      ([, url]) => url,
    )
    assert.deepEqual(order, [access.url, 'https://z/v2', 'https://b/v2', 'https://y/v2'])
  })
})
