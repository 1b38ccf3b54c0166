import assert from 'node:assert/strict'
import { it } from 'node:test'
import { classOf, DestinationPolicy } from '../../../lib/adapters/upstream/destination-policy.ts'

const samples = {
  public:
    '8.8.8.8 172.32.0.1 192.31.196.1 192.52.193.1 2606:4700::1 2620:4f:8000::1 64:ff9b::808:808 2002:808:808::1',
  private: '10.1.2.3 172.31.0.1 192.168.0.1 fd12::1 fec0::1 ::ffff:10.0.0.1 64:ff9b::a00:1',
  loopback: '127.0.0.1 127.9.9.9 0.0.0.0 0.1.2.3 :: ::1 [::1] ::ffff:7f00:1 2002:7f00:1::',
  'link-local': '169.254.1.1 fe80::1 fe80::1%br-0.1',
  'carrier-grade NAT': '100.64.0.1 100.127.255.255',
  metadata: '169.254.169.254 169.254.170.23 168.63.129.16 100.100.100.200 fd00:ec2::254 ::ffff:a9fe:a9fe',
  testing: '192.0.2.1 198.19.0.1 203.0.113.9 2001:db8::1 2001:2::1',
  reserved: '224.0.0.1 240.0.0.1 255.255.255.255 192.0.0.1 ff02::1 ::7f00:1 64:ff9b:1::a00:1 2001::1',
}

for (const [expected, addresses] of Object.entries(samples))
  it(`knows the ${expected} addresses`, () => {
    for (const address of addresses.split(' ')) assert.equal(classOf(address), expected, address)
  })

it('gives a host name no class', () => {
  for (const name of ['localhost', 'r.test', '10.0.0.1.test', '']) assert.equal(classOf(name), undefined)
})

const [own, other] = [new URL('https://r.test:444/token'), new URL('https://cdn.test/blob')]
const addresses = ['8.8.8.8', '192.168.0.1', '127.0.0.1', '169.254.169.254', 'no address']
const allowed = (policy: DestinationPolicy, url: URL) => addresses.filter((one) => policy.allows(url, one))

it("allows public addresses and the class of the registry's address", () => {
  assert.deepEqual(allowed(new DestinationPolicy('https://10.0.0.1/v2'), other), ['8.8.8.8', '192.168.0.1'])
  assert.deepEqual(allowed(new DestinationPolicy('https://[::1]/v2'), other), ['8.8.8.8', '127.0.0.1'])
})

it("takes a name's class from its first direct response, and keeps it if the name resolves differently later", () => {
  const policy = new DestinationPolicy('https://r.test/v2')
  policy.responded(other, '127.0.0.1')
  assert.deepEqual([allowed(policy, own), allowed(policy, other)], [addresses.slice(0, -1), ['8.8.8.8']])
  for (const address of ['10.0.0.1', '127.0.0.1']) policy.responded(own, address)
  for (const url of [own, other]) assert.deepEqual(allowed(policy, url), ['8.8.8.8', '192.168.0.1'])
})

it('allows only public addresses after a response from an unknown address', () => {
  const policy = new DestinationPolicy('https://r.test/v2')
  policy.responded(own, '')
  assert.deepEqual(allowed(policy, own), ['8.8.8.8'])
})

it('allows plain HTTP only for a host that uses it', () => {
  const urls = ['https://cdn.test', 'http://cdn.test'].map((url) => new URL(url))
  const schemesOf = (host: string) => urls.map((url) => new DestinationPolicy(host).allowsScheme(url))
  assert.deepEqual(schemesOf('https://r.test/v2'), [true, false])
  assert.deepEqual(schemesOf('http://r.test/v2'), [true, true])
})
