// Registry setups whose tests wait for long timeouts or need a cluster of their own.

import assert from 'node:assert/strict'
import { appendFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { type LabNode, registry, skipLab, startLab } from '../integration/containerd-lab.ts'
import { pull, startTokenRegistry } from '../integration/private-lab.ts'
import { imageOf, outlook, reports } from '../integration/private-nodes.ts'
import { builtBin } from '../support/built.ts'
import { eventually } from '../support/eventually.ts'
import { pullSecret } from '../support/upstream-registry.ts'

const image = await imageOf('setups')
const start = async (settings: object, options: Parameters<typeof startLab>[0] = {}) =>
  startLab({
    nodes: 2,
    cri: true,
    bin: await builtBin(),
    configure: (config) => ({ ...config, ...settings }),
    ...options,
  })
const shows = (node: LabNode, name: string, reason: string) =>
  eventually(async () => (await outlook(node, name)) === reason, { timeoutMs: 60_000, intervalMs: 500 })

test('an image behind a cache that needs 12 s for a tag survives an outage', { skip: skipLab }, async () => {
  await using lab = await start({ private: 'credentials' })
  let requests = 0
  // Every second request follows a challenge.
  const intercept = async (path: string) =>
    path.endsWith('/manifests/1') && requests++ % 2 === 1 ? delay(12_000, undefined) : undefined
  await using slow = await startTokenRegistry(lab, { intercept })
  lab.proxy.redirect('node-1', slow.host)
  lab.proxy.refuse('node-2')
  await lab.upstream.store('open/app', '1', image)
  await pull(lab.node(0), `${registry}/open/app:1`)
  await shows(lab.node(1), `${registry}/open/app:1`, 'public')
  await pull(lab.node(1), `${registry}/open/app:1`)
})

test('a dead cache before a distant registry is no outage', { skip: skipLab }, async () => {
  await using lab = await start({ public: { duringOutage: true } })
  let delayMs = 0
  await using distant = await startTokenRegistry(lab, { intercept: () => delay(delayMs, undefined) })
  for (const { starling } of lab.nodes) {
    lab.proxy.redirect(starling.name, distant.host)
    await appendFile(join(starling.dir, 'certs.d', registry, 'hosts.toml'), '\n[host."http://127.0.0.1:1"]\n')
  }
  await lab.upstream.store('team/app', '1', image)
  await pull(lab.node(0), `${registry}/team/app:1`, pullSecret)
  await shows(lab.node(1), `${registry}/team/app:1`, 'public-during-outage')
  delayMs = 1300
  await assert.rejects(pull(lab.node(1), `${registry}/team/app:1`, { ...pullSecret, password: 'wrong' }))
})

test('an open registry with a CA that Starling lacks is not said to require credentials', {
  skip: skipLab,
}, async () => {
  await using lab = await start({ private: 'credentials' }, { envOf: () => ({ NODE_EXTRA_CA_CERTS: '' }) })
  const name = `${registry}/open/app:1`
  await lab.upstream.store('open/app', '1', image)
  await pull(lab.node(0), name)
  await eventually(() => reports(lab.node(0), 'PRIVATE_UNVERIFIED', 'trusted certificates'))
  for (const { starling } of lab.nodes) {
    const { outcome, verdict } = JSON.parse((await starling.cli('explain', name, '--output', 'json')).stdout)
    assert.equal(outcome, 'tag-from-registry', verdict)
  }
})
