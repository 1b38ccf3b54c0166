import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { CheckResult } from '../../../lib/base/core/check-line.ts'
import type { ProblemCode } from '../../../lib/base/core/problems.ts'
import {
  bootstrapResult,
  certificatesResult,
  challengeResult,
  clockResult,
  contentResult,
  type PeerFacts,
  type PortFacts,
  peersResult,
  portResult,
  serversResult,
  type UdpFacts,
  udpResult,
} from '../../../lib/tools/check/check-results.ts'
import { metricValue } from '../../../lib/tools/check/node-facts.ts'

const dayMs = 86_400_000

function port(changes: Partial<PortFacts>): CheckResult {
  const endpoint = { host: '0.0.0.0', port: 6443 }
  return portResult({
    endpoint,
    transport: 'TCP',
    own: false,
    bindError: undefined,
    nodeRuns: false,
    ...changes,
  })
}

function peer(name: string, changes: Partial<PeerFacts> = {}): PeerFacts {
  return { name, state: 'alive', p2pProblem: undefined, registryProblem: undefined, skewMs: 0, ...changes }
}

function udp(changes: Partial<UdpFacts>): CheckResult {
  return udpResult({
    wanted: true,
    port: 5011,
    available: true,
    othersAlive: 2,
    received: 100,
    tcpOnly: 0,
    wrongKey: 0,
    ...changes,
  })
}

const rows: readonly (readonly [
  title: string,
  found: CheckResult,
  code: ProblemCode | 'ok',
  values?: RegExp,
])[] = [
  ['long-lived certificates', certificatesResult([{ name: 'serving', notAfterMs: 20 * dayMs }], 0), 'ok'],
  [
    'a certificate that expires soon',
    certificatesResult([{ name: 'serving', notAfterMs: 13.5 * dayMs }], 0),
    'CERTIFICATE_EXPIRING',
    /serving in 13 days/,
  ],
  ['responding servers', serversResult([{ address: 'a', problem: undefined }]), 'ok'],
  [
    'one of two servers being down',
    serversResult([
      { address: 'a', problem: undefined },
      { address: 'b', problem: 'b does not answer' },
    ]),
    'SERVER_DOWN',
    /: b does not answer/,
  ],
  [
    'no server',
    serversResult([{ address: 'a', problem: 'a refuses connections' }]),
    'SERVERS_UNREACHABLE',
    /a refuses connections;.*firewall/,
  ],
  ['a port that this node holds', port({ own: true }), 'ok', /TCP 0\.0\.0\.0:6443: .*listens/],
  ['a free port', port({}), 'ok', /free$/],
  ['a free port of a running node', port({ nodeRuns: true }), 'PORT_NOT_LISTENING', /:6443/],
  [
    'a port of the API server',
    port({ bindError: 'EADDRINUSE' }),
    'PORT_UNAVAILABLE',
    /:6443 .*Kubernetes API server/,
  ],
  [
    'a port of RKE2',
    port({ bindError: 'EADDRINUSE', endpoint: { host: '::', port: 9345 } }),
    'PORT_UNAVAILABLE',
    /TCP \[::\]:9345 .*RKE2/,
  ],
  [
    'a port of the embedded registry of K3s',
    port({ bindError: 'EADDRINUSE', endpoint: { host: '::', port: 5001 }, transport: 'UDP' }),
    'PORT_UNAVAILABLE',
    /UDP .*5001 .*K3s/,
  ],
  [
    'a port that another program holds',
    port({ bindError: 'EADDRINUSE', endpoint: { host: '::', port: 7000 } }),
    'PORT_UNAVAILABLE',
    /:7000 [^(]*$/,
  ],
  [
    'an address of another machine',
    port({ bindError: 'EADDRNOTAVAIL' }),
    'PORT_UNAVAILABLE',
    /correct listen/,
  ],
  ['a privileged port', port({ bindError: 'EACCES' }), 'PORT_UNAVAILABLE', /root/],
  ['a port that fails otherwise', port({ bindError: 'EMFILE' }), 'PORT_UNAVAILABLE', /EMFILE/],
  ['no peers despite bootstrap addresses', peersResult([], true), 'NO_PEERS'],
  ['no peers and no bootstrap addresses', peersResult([], false), 'BOOTSTRAP_INCOMPLETE'],
  ['responding peers', peersResult([peer('a'), peer('b')], true), 'ok', /^2 nodes/],
  [
    'a peer with a blocked port',
    peersResult([peer('a'), peer('b', { registryProblem: '10.0.0.2:6443 does not answer' })], true),
    'PEER_PORT_BLOCKED',
    /^registry of b: 10\.0\.0\.2:6443/,
  ],
  ['no bootstrap', bootstrapResult([]), 'BOOTSTRAP_INCOMPLETE'],
  ['responding bootstrap nodes', bootstrapResult([{ address: 'a:1', problem: undefined }]), 'ok'],
  [
    'one of two bootstrap nodes being down',
    bootstrapResult([
      { address: 'a:1', problem: undefined },
      { address: 'b:1', problem: 'b:1 refuses' },
    ]),
    'BOOTSTRAP_INCOMPLETE',
    /: b:1 refuses/,
  ],
  ['unresponsive bootstrap nodes', bootstrapResult([{ address: 'a:1', problem: 'x' }]), 'NO_PEERS', /: x$/],
  ['UDP', udp({}), 'ok'],
  ['UDP that is off', udp({ wanted: false, received: 0 }), 'ok', /p2p\.udp/],
  ['a UDP socket that cannot be opened', udp({ available: false }), 'UDP_DEGRADED', /socket/],
  ['UDP without peers', udp({ othersAlive: 0, received: 0 }), 'ok'],
  ['UDP that is blocked', udp({ received: 0 }), 'UDP_BLOCKED', /port 5011/],
  ['UDP that is blocked for some', udp({ tcpOnly: 6 }), 'UDP_DEGRADED', /6 probes/],
  ['UDP of nodes with another PSK', udp({ tcpOnly: 6, wrongKey: 9 }), 'PEER_PSK_MISMATCH'],
  ['UDP that lost a probe', udp({ tcpOnly: 5 }), 'ok'],
  ['a clock that agrees', clockResult([peer('a', { skewMs: 29_000 })]), 'ok', /1 other node/],
  ['a clock without peers to compare', clockResult([peer('a', { skewMs: undefined })]), 'ok', /no peer/],
  [
    'a clock that is behind all others',
    clockResult([peer('a', { skewMs: 400_000 }), peer('b', { skewMs: 401_000 })]),
    'CLOCK_WRONG',
    /this machine .*a is 400 s ahead, b is 401 s ahead/,
  ],
  [
    'clock skew on one peer',
    clockResult([peer('a', { skewMs: -60_000 }), peer('b'), peer('c')]),
    'CLOCK_SKEWED',
    /another node .*a is 60 s behind/,
  ],
  ['content', contentResult('containerd', '/c', undefined), 'ok', /\/c /],
  [
    'an unreadable containerd content store',
    contentResult('containerd', '/c', 'denied'),
    'CONTENT_UNREADABLE',
    /^denied;/,
  ],
  ['a missing OCI layout', contentResult('oci-layout', '/c', 'gone'), 'STORE_UNAVAILABLE', /^gone$/],
  ['a registry with basic auth', challengeResult('r.test', 'Basic realm="r"'), 'ok', /Basic/],
  ['an unresponsive registry', challengeResult('r.test', undefined), 'ok', /header/],
  [
    'a registry with a token server',
    challengeResult('r.test', 'Bearer realm="https://t.test"'),
    'CONFIG_INEFFECTIVE',
    /registry\.configs\."r\.test"\.auth\]/,
  ],
]

describe('the verdict on', () => {
  for (const [title, found, code, values = /./] of rows) {
    it(`${title} is ${code}`, () => {
      assert.equal(found.code ?? found.verdict, code)
      assert.match(found.detail, values)
      assert.doesNotMatch(found.detail, /\n/)
    })
  }
})

describe('a metric in the text format', () => {
  it('is found by name and labels, and defaults to 0', () => {
    const text = '# TYPE a counter\na{event="x"} 3\nab 4\na 5\n'
    assert.deepEqual(
      [metricValue(text, 'a'), metricValue(text, 'a{event="x"}'), metricValue(text, 'b')],
      [5, 3, 0],
    )
  })
})
