// Scripted hosts of one registry, and a client whose probes return scripted results.

import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { TestContext } from 'node:test'
import { silenceTiming } from '../../../lib/adapters/upstream/endpoint-state.ts'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import type { ProbeOutcome } from '../../../lib/base/core/tag-check.ts'
import type { UpstreamHost } from '../../../lib/base/core/upstream-host.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

export const name = { registry: 'registry.test', repository: 'team/web', tag: 'main' }
export const digest = fakeDigest('current')
export const head = { mediaType: mediaTypes.ociManifest, sizeBytes: 321 }
const timing = { ...silenceTiming, silentAfterMs: 3_200, probeIntervalMs: 1_000, busyMs: 3_000 }
export const forPull = { pull: { hasSecondEntry: true } }

export type Respond = (response: ServerResponse, request: IncomingMessage) => void

export const status =
  (code: number): Respond =>
  (response) =>
    response.writeHead(code, { 'docker-distribution-api-version': 'registry/2.0' }).end()
export const serves: Respond = (response) =>
  response
    .writeHead(200, {
      'content-type': head.mediaType,
      'content-length': head.sizeBytes,
      'docker-content-digest': digest,
    })
    .end()
export const hangs: Respond = () => {}

export async function setUp(
  t: TestContext,
  responders: readonly Respond[],
  more: Partial<UpstreamHost> = {},
) {
  const requests: string[] = []
  const hosts: UpstreamHost[] = []
  const servers: Server[] = []
  for (const [index, respond] of responders.entries()) {
    const server = createServer((request, response) => {
      requests.push(`${index} ${request.method} ${request.url}`)
      respond(response, request)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    servers.push(server)
    t.after(() => server.close().closeAllConnections())
    hosts.push({ url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v2`, ...more })
  }
  /** The result of a probe of each host. By default it never ends. */
  const containerd: (ProbeOutcome | 'page' | Promise<ProbeOutcome>)[] = []
  const probes: number[] = []
  const probed = new Set<string>()
  let skippedMs = 0
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs }
  const client = new RegistryClient(async () => hosts, {
    clock,
    timing,
    async probe({ repository }, host) {
      probed.add(repository)
      probes.push(hosts.indexOf(host))
      return containerd[hosts.indexOf(host)] ?? new Promise(() => {})
    },
  })
  t.after(() => client[Symbol.dispose]())
  return {
    hosts,
    servers,
    requests,
    containerd,
    probes,
    probed,
    client,
    advance(ms: number) {
      skippedMs += ms
    },
    check: (options: object = forPull, tag = name.tag) => client.checkTag({ ...name, tag }, options),
  }
}
