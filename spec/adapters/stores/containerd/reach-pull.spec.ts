import assert from 'node:assert/strict'
import { it } from 'node:test'
import { reachResultOf } from '../../../../lib/adapters/stores/containerd/reach-pull.ts'

const name = '127.1.2.3:0'
const image = `${name}/starling/reach-test@sha256:0`
const failed = `failed to pull and unpack image "${image}": failed to resolve reference "${image}": `
const path = '/v2/starling/reach-test/manifests/sha256:0'
const mirror = `https://127.0.0.1:6443${path}?ns=127.1.2.3%3A0`
const head = (url: string, cause: string) => `${failed}failed to do request: Head "${url}": ${cause}`
const status = (text: string) => `${failed}unexpected status from HEAD request to ${mirror}: ${text}`

for (const [title, error, state] of [
  ["the mirror's response", status('424 Starling Mirror Reached'), 'reached'],
  ['a request to the name itself', head(`http://${name}${path}`, 'connect: connection refused'), 'ignored'],
  ["another mirror's 404", `${failed}${image}: not found`, 'ignored'],
  ['a refused connection', head(mirror, 'dial tcp 127.0.0.1:6443: connect: connection refused'), 'rejected'],
  ['an unknown CA', head(mirror, 'x509: certificate signed by unknown authority'), 'rejected'],
  ['a rejected certificate', head(mirror, 'remote error: tls: bad certificate'), 'rejected'],
  ['a refused client', status('403 Forbidden'), 'rejected'],
  ["a proxy's refusal", head(mirror, 'Forbidden'), 'rejected'],
  ['a slow handshake', head(mirror, 'net/http: TLS handshake timeout'), 'inconclusive'],
  ['a slow connection', head(mirror, 'dial tcp 127.0.0.1:6443: i/o timeout'), 'inconclusive'],
  ['a closed connection', head(mirror, 'EOF'), 'inconclusive'],
  ['a starting CRI', 'server is not initialized yet', 'inconclusive'],
  ['a stopped containerd', 'dial unix c.sock: connect: connection refused', 'inconclusive'],
  ['a missing snapshotter', 'snapshotter nydus: not found', 'inconclusive'],
] as const)
  it(`the reach test takes ${title} as ${state}`, () => assert.equal(reachResultOf(error, name).state, state))
