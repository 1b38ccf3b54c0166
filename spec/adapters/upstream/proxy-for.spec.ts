import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { proxyFor } from '../../../lib/adapters/upstream/proxy-for.ts'

const proxyOf = (url: string, env: Record<string, string>) => proxyFor(new URL(url), env)?.href

describe('proxy selection matches containerd', () => {
  const both = { HTTP_PROXY: 'http://plain:1', HTTPS_PROXY: 'http://tls:2' }
  for (const [what, url, env, expected] of [
    ['uses HTTP_PROXY for http', 'http://a.io', both, 'http://plain:1/'],
    ['uses HTTPS_PROXY for https', 'https://a.io', both, 'http://tls:2/'],
    ['ignores HTTP_PROXY for https', 'https://a.io', { HTTP_PROXY: 'http://plain:1' }, undefined],
    ['uses no proxy by default', 'https://a.io', {}, undefined],
    ['accepts a lowercase variable', 'https://a.io', { https_proxy: 'http://p:1' }, 'http://p:1/'],
    [
      'prefers the uppercase variable',
      'https://a.io',
      { ...both, https_proxy: 'http://p:1' },
      'http://tls:2/',
    ],
    [
      'skips an empty variable',
      'https://a.io',
      { HTTPS_PROXY: '', https_proxy: 'http://p:1' },
      'http://p:1/',
    ],
    ['defaults to the http scheme', 'https://a.io', { HTTPS_PROXY: 'p.corp:3128' }, 'http://p.corp:3128/'],
    ['accepts an IP address', 'https://a.io', { HTTPS_PROXY: '10.0.0.1:3128' }, 'http://10.0.0.1:3128/'],
    ['keeps credentials', 'https://a.io', { HTTPS_PROXY: 'http://me:a%40b@p:1' }, 'http://me:a%40b@p:1/'],
    ['accepts an HTTPS proxy', 'https://a.io', { HTTPS_PROXY: 'https://p' }, 'https://p/'],
    ['accepts a SOCKS proxy', 'https://a.io', { HTTPS_PROXY: 'socks5://p:1080' }, 'socks5://p:1080'],
    ['ignores an invalid URL', 'https://a.io', { HTTPS_PROXY: 'my proxy' }, undefined],
    ['ignores HTTP_PROXY under CGI', 'http://a.io', { ...both, REQUEST_METHOD: 'GET' }, undefined],
    ['uses HTTPS_PROXY under CGI', 'https://a.io', { ...both, REQUEST_METHOD: 'GET' }, 'http://tls:2/'],
  ] as const) {
    it(`${what}: ${url} with ${JSON.stringify(env)}`, () => assert.equal(proxyOf(url, env), expected))
  }

  // Some cases come from the tests of Go's httpproxy package, which returns the same result for all of them.
  for (const [noProxy, direct, proxied] of [
    ['', ['localhost', '127.0.0.1', '127.9.9.9', '[::1]'], ['a.io', '[::2]', 'a.localhost', 'localhost.io']],
    ['*', ['a.io', '10.0.0.1', '[2001:db8::1]'], []],
    ['a.io,*', ['b.io'], []],
    [
      '10.0.0.0/8, corp.example',
      ['10.1.2.3:5000', 'corp.example', 'r.corp.example'],
      ['11.0.0.1', 'xcorp.example'],
    ],
    ['10.1.2.3/8', ['10.9.9.9'], []],
    ['0.0.0.0/0', ['8.8.8.8'], ['a.io', '[2001:db8::1]']],
    ['2002:db8:a::45/64', ['[2002:db8:a::123]'], ['[2002:db8:b::123]']],
    ['10.0.0.0/33,10.0.0.0/', [], ['10.0.0.0']],
    ['.a.io', ['b.a.io', 'c.b.a.io'], ['a.io', 'ba.io']],
    ['*.a.io', ['b.a.io'], ['a.io', 'ba.io']],
    ['192.168.1.1', ['192.168.1.1', '192.168.1.1:5000'], ['192.168.1.10']],
    ['192.168.1.1:5000', ['192.168.1.1:5000'], ['192.168.1.1', '192.168.1.1:5001']],
    ['a.io:443', ['a.io', 'b.a.io'], ['a.io:5000']],
    ['2001:db8::1', ['[2001:db8::1]', '[2001:db8:0::1]:5000'], ['[2001:db8::2]']],
    ['[2001:db8::1]:443', ['[2001:db8::1]'], ['[2001:db8::1]:5000']],
    ['A.IO', ['a.io'], []],
    ['bücher.example', ['bücher.example', 'r.xn--bcher-kva.example'], []],
    ['.xn--bcher-kva.example', ['r.bücher.example'], ['bücher.example']],
    [':1,:,,/,[', [], ['a.io', '10.0.0.1']],
  ] as const) {
    it(`bypasses the proxy for NO_PROXY=${JSON.stringify(noProxy)}`, () => {
      const env = { HTTPS_PROXY: 'http://p:1', NO_PROXY: noProxy }
      for (const host of direct) assert.equal(proxyOf(`https://${host}`, env), undefined, host)
      for (const host of proxied) assert.equal(proxyOf(`https://${host}`, env), 'http://p:1/', host)
    })
  }
})
