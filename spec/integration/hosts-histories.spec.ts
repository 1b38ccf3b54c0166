// Replays histories of `certs.d` with real containerd. The quick tier checks them against a model of containerd, and this file checks that model.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { endpointsOf, isMirror } from '../adapters/hosts-toml/histories/endpoints.ts'
import { samples } from '../adapters/hosts-toml/histories/samples.ts'
import { history, registries } from '../adapters/hosts-toml/histories/steps.ts'
import { type Directories, startHistories } from '../adapters/hosts-toml/histories/world.ts'
import { startConnectProxy } from '../support/connect-proxy.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import { fc } from '../support/fast-check.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { makeTestAuthority, makeTestCluster } from '../support/test-trust.ts'
import { skipLab } from './containerd-lab.ts'

const numRuns = Number(process.env.STARLING_SIM_RUNS ?? 20)
const lineOf = (host: unknown, headers: Readonly<Record<string, unknown>>) =>
  [host, headers.authorization, headers['x-token']].join()

for (const release of skipLab === false ? await testedReleases() : []) {
  describe(`containerd ${release.series} sends the expected requests`, { skip: release.skip }, () => {
    const undo = new AsyncDisposableStack()
    const requests = new Set<string>()
    let containerd: TestContainerd
    let histories: Awaited<ReturnType<typeof startHistories>>

    before(async () => {
      const dir = undo.use(await tempFolder('hh')).path
      const nodes = [{ name: 'hosts', addresses: ['127.0.0.1', '*.test'] }]
      const [trust] = (await makeTestCluster({ authority: await makeTestAuthority(), nodes })).values()
      assert.ok(trust)
      // No host has the image, so containerd tries them all.
      const server = createServer(
        { cert: trust.serving.certPem, key: trust.serving.keyPem },
        (request, response) => {
          requests.add(lineOf(request.headers.host, request.headers))
          response.writeHead(404).end()
        },
      ).listen(0, '127.0.0.1')
      undo.defer(() => server.close().closeAllConnections())
      await once(server, 'listening')
      const routes = new Proxy({}, { get: () => `127.0.0.1:${(server.address() as AddressInfo).port}` })
      const proxy = undo.use(await startConnectProxy({ address: '127.0.0.1', routes }))
      await writeFile(join(dir, 'ca.crt'), trust.serverCaPem)
      const env = { HTTPS_PROXY: proxy.url, NO_PROXY: '127.0.0.1', SSL_CERT_FILE: join(dir, 'ca.crt') }
      containerd = await startContainerd({ dir, env, release })
      undo.defer(() => containerd.kill())
      histories = undo.use(await startHistories())
    })
    after(() => undo.disposeAsync())

    async function compare({ control, managed }: Directories): Promise<void> {
      for (const certsDir of [control, managed])
        for (const registry of registries) {
          requests.clear()
          await assert.rejects(
            containerd.ctr('content', 'fetch', '--hosts-dir', certsDir, `${registry}/app:1`),
          )
          const expected = endpointsOf(certsDir, registry).filter((endpoint) => !isMirror(endpoint))
          const lines = new Set(expected.map(({ host, headers }) => lineOf(host, headers)))
          assert.deepEqual([...requests], [...lines], join(certsDir, registry))
        }
    }

    for (const [index, [name, steps]] of Object.entries(samples).entries())
      it(`if ${name}`, { skip: index % 4 !== 0 && beyondGate }, () => histories.play(steps, compare))

    it('in random histories', { skip: beyondGate }, () =>
      fc.assert(
        fc.property(history, (steps) => histories.play(steps, compare)),
        { numRuns, endOnFailure: true },
      ),
    )
  })
}
