import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { lstat, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { createSystemRng } from '../../../lib/base/system/clock.ts'
import { type ClusterAgent, openClusterAgent } from '../../../lib/cluster/supervisor/cluster-agent.ts'
import { readClusterCache } from '../../../lib/cluster/supervisor/cluster-cache.ts'
import { mustRenewNow, renewalDueMs } from '../../../lib/cluster/supervisor/renewal.ts'
import { issueServingCertificate } from '../../../lib/cluster/trust/certificates.ts'
import { loadCredentials } from '../../../lib/cluster/trust/files.ts'
import { eventually } from '../../support/eventually.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import {
  countingMetrics,
  joinTestNode,
  startTestServer,
  type TestServer,
} from '../../support/test-supervisor.ts'
import { makeTestAuthority } from '../../support/test-trust.ts'

const day = 86_400_000

describe('a node that has joined', () => {
  let server: TestServer
  let folder: TempFolder
  let config: NodeConfig
  let open: ClusterAgent[] = []
  const metrics = countingMetrics()
  beforeEach(async () => {
    server = await startTestServer()
    folder = await tempFolder('cp')
    const text =
      "{node: {name: server-1}, dataDir: data, p2p: {listen: '192.0.2.1:5001'}, registry: {listen: '192.0.2.1:6443'}}"
    config = parseConfig(text, join(folder.path, 'config.yaml'), { hostname: 'h', role: 'server' })
    const { makeParentFolder } = await import('../../../lib/cluster/trust/folder.ts')
    await makeParentFolder(config.dataDir)
  })
  afterEach(async () => {
    for (const agent of open) await agent.stop()
    open = []
    await server[Symbol.asyncDispose]()
    await folder[Symbol.asyncDispose]()
  })

  async function openAgent(connection = server.part.connection): Promise<ClusterAgent> {
    const agent = await openClusterAgent({
      config,
      connection,
      clock: server.clock,
      rng: createSystemRng(),
      log: server.log,
      metrics,
      signal: new AbortController().signal,
    })
    open.push(agent)
    return agent
  }
  const load = () => loadCredentials(config.trust, 'server-1', server.clock.wallMs())
  const joins = () => server.log.lines.filter(({ message }) => /has joined/.test(message)).length

  it('has a complete, private trust directory that is replaced atomically', async () => {
    const agent = await openAgent()
    const { peerId, serving } = await load()
    assert.ok(new X509Certificate(serving.certPem).checkIP('192.0.2.1'))
    await agent.renew()
    await agent.renew()
    assert.equal((await load()).peerId, peerId)
    assert.equal((await load()).serving.keyPem, serving.keyPem)
    assert.notEqual((await load()).serving.certPem, serving.certPem)
    assert.ok((await lstat(join(config.dataDir, 'trust'))).isSymbolicLink())
    assert.ok((await readdir(join(config.dataDir, 'trust.d'))).length <= 2)
    for (const file of [
      config.trust.psk,
      config.trust.identity,
      config.trust.servingKey,
      config.trust.clientKey,
    ]) {
      assert.equal((await stat(file)).mode & 0o777, 0o600)
    }
    for (const file of ['node-password', 'cluster.json']) {
      assert.equal((await stat(join(config.dataDir, file))).mode & 0o777, 0o600)
    }
  })

  it('does not rejoin after a restart, and keeps its identity when its certificates expire', async () => {
    await openAgent()
    const { peerId } = await load()
    await openAgent()
    assert.equal(joins(), 1)
    server.clock.move(100 * day)
    await assert.rejects(load(), { code: 'CERTIFICATE_EXPIRED' })
    await openAgent()
    assert.equal(joins(), 2)
    assert.equal((await load()).peerId, peerId)
    await rm(config.trust.servingCert)
    await writeFile(join(config.dataDir, 'cluster.json'), 'garbage')
    await openAgent()
    assert.equal(joins(), 3)
  })

  it('rejoins if a key is damaged, and starts with its certificates if its password is', async () => {
    await openAgent()
    for (const file of [config.trust.identity, config.trust.clientKey]) {
      for (const damaged of ['', '-----BEGIN PRIVATE']) {
        await writeFile(file, damaged)
        await openAgent()
        await load()
      }
    }
    await writeFile(join(config.dataDir, 'node-password'), '')
    await openAgent()
    assert.equal(joins(), 5)
  })

  it('generates new keys and keeps its name if its data directory was cloned from another node', async () => {
    await openAgent()
    const original = await load()
    const config1 = config
    config = { ...config, node: { ...config.node, name: 'clone-1' } }
    await openAgent()
    const clone = await loadCredentials(config.trust, 'clone-1', server.clock.wallMs())
    assert.notEqual(clone.peerId, original.peerId)
    assert.notEqual(clone.serving.keyPem, original.serving.keyPem)
    await openAgent()
    assert.equal(joins(), 2)
    // Simulates a machine that booted once under another name, before the network assigned its own.
    config = config1
    await openAgent()
    const { nodes } = await server.state()
    assert.equal(nodes['server-1']?.peerId, (await load()).peerId)
    assert.equal(nodes['clone-1']?.peerId, clone.peerId)
  })

  it('renews its certificates at two thirds of their lifetime and notifies subscribers', async () => {
    const agent = await openAgent()
    const before = await load()
    let changes = 0
    agent.credentials.subscribe(() => {
      changes += 1
    })
    server.clock.move(71 * day)
    await agent.start()
    const renewed = await eventually(async () => {
      const now = await load()
      return now.serving.certPem === before.serving.certPem ? undefined : now
    })
    assert.equal(renewed.peerId, before.peerId)
    assert.ok(
      new X509Certificate(renewed.client.certPem).validToDate.getTime() > server.clock.wallMs() + 80 * day,
    )
    await eventually(() => changes > 0)
    assert.equal(metrics.total('starling_certificate_renewals_total', 'renewed') >= 1, true)
  })

  it('applies and caches server updates, and acknowledges only applied revisions', async () => {
    const { connection } = server.part
    const acknowledged = new Set<string | undefined>()
    let isBad = true
    const agent = await openAgent({
      ...connection,
      async watch(query, signal) {
        acknowledged.add(query.applied)
        if (!isBad) return connection.watch(query, signal)
        const { view, peers } = await connection.watch({}, signal)
        assert.ok(view)
        return { revision: 'bad', view: { ...view, serverCaPem: 'no certificate' }, revoked: [], peers }
      },
    })
    await agent.start()
    const heard = async () => {
      const rows = (await server.part.admin['node-list']?.({})) as { heardAt: string | null }[]
      return rows[0]?.heardAt
    }
    await eventually(() =>
      agent.problems().some((text) => /unusable credentials: .*server-ca\.crt/.test(text)),
    )
    assert.equal(await heard(), null)
    isBad = false
    await eventually(async () => (await heard()) !== null)
    await eventually(() => agent.problems().length === 0)
    assert.equal(acknowledged.has('bad'), false)
    assert.equal(agent.sharingAllowed.current(), false)
    const changed = new Promise<boolean>((resolve) => void agent.sharingAllowed.subscribe(resolve))
    await server.part.configure(
      parseConfig('embedded-registry: true', '/x/c.yaml', { hostname: 'h', role: 'server' }),
    )
    assert.equal(await changed, true)
    await eventually(async () => (await readClusterCache(config.dataDir)).embeddedRegistry)
    assert.equal((await readFile(join(config.dataDir, 'cluster.json'), 'utf8')).includes('PRIVATE'), false)
  })

  it('learns the revoked names, and keeps them across a restart', async () => {
    const admin = (action: keyof typeof server.part.admin, name: string) =>
      server.part.admin[action]?.({ name })
    for (const name of ['lost', 'replaced']) await joinTestNode(server, name)
    const agent = await openAgent()
    await agent.start()
    for (const name of ['lost', 'replaced']) await admin('node-revoke', name)
    await eventually(() => agent.view().revoked.length === 2)
    await admin('node-forget', 'replaced')
    await eventually(() => agent.view().revoked.length === 1)
    assert.deepEqual(agent.view().revoked, ['lost'])
    await agent.stop()
    assert.deepEqual((await openAgent()).view().revoked, ['lost'])
  })
})

describe('the renewal time', () => {
  it('is two thirds into the shortest lifetime, plus up to a tenth as jitter', async () => {
    const { serverCa } = await makeTestAuthority()
    const of = async (fromMs: number, toMs: number) => {
      const terms = { notBeforeMs: fromMs, notAfterMs: toMs }
      const subject = { nodeName: 'n', addresses: ['192.0.2.1'], peerId: undefined }
      return (await issueServingCertificate(serverCa, subject, terms)).certPem
    }
    const base = 1_700_000_000_000
    const [short, long] = [await of(base, base + 30 * day), await of(base, base + 60 * day)]
    assert.equal(renewalDueMs([long, short], 0).dueMs, base + 20 * day)
    assert.equal(renewalDueMs([long, short], 0.5).dueMs, base + 21.5 * day)
    assert.equal(renewalDueMs([short, long], 0).endMs, base + 30 * day)
    assert.equal(mustRenewNow(short, ['192.0.2.1', '127.0.0.1']), false)
    assert.equal(mustRenewNow(short, ['192.0.2.2']), true)
  })
})
