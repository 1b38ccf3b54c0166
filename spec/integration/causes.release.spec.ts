import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { PeerId } from '../../lib/base/core/peer-id.ts'
import { peerIdsNamedBy } from '../../lib/cluster/trust/attestation.ts'
import { readAuthority } from '../../lib/cluster/trust/authority.ts'
import { certifyServing } from '../../lib/cluster/trust/certificates.ts'
import { formatKeyring } from '../../lib/cluster/trust/keyring.ts'
import { type ClusterNetwork, loopbackNetwork } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { viewOf, waitHolders } from '../support/cluster/views.ts'
import { withCluster } from '../support/cluster.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { codedLine } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { makeTestKeyring } from '../support/test-trust.ts'

/** Waits until a node reports a problem whose code and message match, and returns all its problems in that form. */
async function problemsWith(
  node: ClusterNode,
  wanted: RegExp,
  timeoutMs = 20_000,
): Promise<readonly string[]> {
  let problems: readonly string[] = []
  const found = async () => {
    problems =
      (await node.ops<StatusView>('status')).problemDetails?.map(
        ({ code, message }) => `${code} ${message}`,
      ) ?? []
    return problems.some((line) => wanted.test(line))
  }
  await eventually(found, {
    timeoutMs,
    intervalMs: 100,
    what: `${wanted} in the problems of ${node.name}`,
  }).catch((error: Error) => {
    throw new Error(`${error.message}; the node reports:\n${problems.join('\n')}`)
  })
  return problems
}

/** The errors and warnings of `starling check`. */
async function complaints(node: ClusterNode): Promise<string> {
  const args = [starlingBin, 'check', '--config', node.configFile, '--output', 'json']
  const { stdout } = await runToEnd(process.execPath, args, { timeoutMs: 60_000 })
  return (JSON.parse(stdout) as CheckLine[])
    .filter(({ verdict }) => verdict !== 'ok')
    .map(codedLine)
    .join('\n')
}

/** Reissues a node's serving certificate for the same key with the given expiry. */
async function shorten(authorityDir: string, node: ClusterNode, notAfterMs: number): Promise<void> {
  const file = join(node.trustDir, 'serving.crt')
  const before = new X509Certificate(await readFile(file))
  const { serverCa } = await readAuthority(authorityDir, Date.now())
  const [peerId] = peerIdsNamedBy(before) as PeerId[]
  const subject = { nodeName: node.name, addresses: [node.address], peerId }
  const key = before.publicKey.export({ type: 'spki', format: 'der' })
  const terms = { notBeforeMs: Date.now() - 300_000, notAfterMs }
  await writeFile(file, await certifyServing(serverCa, subject, key, terms))
}

// Each test has its own cluster and mostly waits.
describe('status and check', { concurrency: 3 }, () => {
  it('report a PSK mismatch on both sides', async () => {
    await withCluster({ nodes: 3, started: 2 }, async (cluster) => {
      const [first, , stranger] = [cluster.node(0), cluster.node(1), cluster.node(2)]
      await writeFile(join(stranger.trustDir, 'psk'), formatKeyring(makeTestKeyring()), { mode: 0o600 })
      await stranger.start(90_000)
      // On loopback, every connection comes from 127.0.0.1.
      await problemsWith(first, /^PEER_PSK_MISMATCH 127\.0\.0\.1 .*refused here/)
      const refused = await problemsWith(stranger, /^PEER_PSK_MISMATCH 127\.[\d.]+ .*probably/)
      assert.doesNotMatch(refused.join('\n'), /^(NO_PEERS|PEER_PORT_BLOCKED)/m)
      const found = await complaints(stranger)
      assert.match(found, /^PEER_PSK_MISMATCH /m)
      assert.doesNotMatch(found, /^UDP_/m)
    })
  })

  it('report a full disk, while the node still starts and shares images', {
    skip: skipWithout('root', 'unshare'),
  }, async () => {
    const loopback = loopbackNetwork()
    // The mount is private to the process and disappears with it.
    const script = `mkdir -p data && mount -t tmpfs -o size=256k tmpfs data && { head -c 1m /dev/zero > data/filler; exec "$@"; }`
    const network: ClusterNetwork = {
      ...loopback,
      commandFor: (_, file, args) => ['unshare', '--mount', 'sh', '-c', script, 'sh', file, ...args],
    }
    const image = await buildImage({ seed: 'full', layers: [{ sizeBytes: 1000 }] })
    await withCluster({ nodes: 2, network }, async (cluster) => {
      const [first, second] = [cluster.node(0), cluster.node(1)]
      await problemsWith(first, /^DISK_FULL .*data /)
      await putImage(first, 'registry.test/team/app:1', image)
      await waitHolders([second], 'registry.test/team/app:1', [first], 20_000)
      // The node restarts with the same epoch, and its peer must still learn its new inventory.
      await first.kill()
      await putImage(first, 'registry.test/team/app:2', image)
      await first.start()
      await waitHolders([second], 'registry.test/team/app:2', [first], 30_000)
    })
  })

  it('name a missing file that hosts.toml refers to', async () => {
    await withCluster({ nodes: 1 }, async (cluster) => {
      const node = cluster.node(0)
      const folder = join(node.dir, 'certs.d', 'registry.test')
      await mkdir(folder, { recursive: true })
      await writeFile(join(folder, 'hosts.toml'), 'ca = "/nowhere/ca.crt"\n[host]\n')
      await problemsWith(node, /^HOSTS_BROKEN .*\/nowhere\/ca\.crt .*starling configure --config \S+$/)
      assert.match(await complaints(node), /^HOSTS_BROKEN .*\/nowhere\/ca\.crt/m)
    })
  })

  it('report an unreachable registry after repeated failed pulls', async () => {
    // Nothing listens on this port.
    const registry = '127.0.0.1:1'
    const configure = (config: object) => ({
      ...config,
      manageHosts: true,
      'disable-default-registry-endpoint': true,
    })
    await withCluster({ nodes: 1, started: 0, configure }, async (cluster) => {
      const node = cluster.node(0)
      await writeFile(node.registriesFile, `mirrors: {down.test: {endpoint: ["http://${registry}"]}}\n`)
      await node.start()
      const pull = () => node.fetch('/v2/team/app/manifests/1?ns=down.test')
      const asked = setInterval(() => void pull().catch(() => {}), 1000)
      try {
        await problemsWith(node, /^REGISTRY_UNREACHABLE down\.test .*127\.0\.0\.1:1 /)
        const { outcome, steps, last } = await node.ops<ExplainView>('explain/down.test/team/app:1')
        assert.deepEqual([outcome, steps.at(-1)?.code], ['fails', 'unreachable'])
        assert.ok(last.every(({ target }) => target === '1') && last.length > 1)
      } finally {
        clearInterval(asked)
      }
    })
  })

  it('report a running member whose PSK has changed', async () => {
    await withCluster({ nodes: 2 }, async (cluster) => {
      const [first, second] = [cluster.node(0), cluster.node(1)]
      await writeFile(join(second.trustDir, 'psk'), formatKeyring(makeTestKeyring()), { mode: 0o600 })
      for (const [viewer, other] of [
        [first, second],
        [second, first],
      ] as const) {
        await problemsWith(viewer, new RegExp(`^PEER_PSK_MISMATCH ${other.name} .*refused here`), 30_000)
        const found = await complaints(viewer)
        assert.match(found, /^PEER_PSK_MISMATCH /m)
        assert.doesNotMatch(found, /^UDP_/m)
      }
    })
  })

  it('report an expired certificate until it is renewed, without a restart', async () => {
    await withCluster({ nodes: 2 }, async (cluster) => {
      const [first, second] = [cluster.node(0), cluster.node(1)]
      const dir = cluster.trustDir
      await shorten(join(dir, 'ca'), second, Date.now() + 15_000)
      await problemsWith(second, /^CERTIFICATE_EXPIRING .*serving.* 0 days.* node-2 /)
      await problemsWith(second, /^CERTIFICATE_INVALID .*serving.* node-2 /, 40_000)
      const before = await viewOf(first, second)
      const args = [starlingBin, 'trust', 'renew', second.name, '--dir', dir]
      const { code, stderr } = await runToEnd(process.execPath, args, { timeoutMs: 20_000 })
      assert.equal(code, 0, stderr)
      const isWell = async () => (await second.ops<StatusView>('status')).problems.length === 0
      await eventually(isWell, {
        timeoutMs: 20_000,
        intervalMs: 100,
        what: 'the node has loaded its new certificates',
      })
      await cluster.waitWhole()
      assert.equal((await viewOf(first, second))?.peerId, before?.peerId)
    })
  })

  it('report a node as down that is killed during a PSK handshake', async () => {
    await withCluster({ nodes: 2 }, async (cluster) => {
      const [left, killed] = [cluster.node(0), cluster.node(1)]
      killed.pause()
      // By then the peer has dialed again. The kernel accepts that connection, and resets it at the kill.
      await elapse(12_000, 'the freeze')
      await killed.kill()
      const problems = await problemsWith(left, /^PEER_DOWN node-2 .*start Starling/)
      assert.doesNotMatch(problems.join('\n'), /^PEER_PSK_MISMATCH/m)
    })
  })

  it('report since when a killed node has not responded', async () => {
    await withCluster({ nodes: 2 }, async (cluster) => {
      const [left, killed] = [cluster.node(0), cluster.node(1)]
      await killed.kill()
      const problems = await problemsWith(left, /^PEER_DOWN node-2 .*\d\d:\d\d:\d\d UTC/)
      assert.doesNotMatch(problems.join('\n'), /^(NO_PEERS|PEER_PORT_BLOCKED|PEER_PSK_MISMATCH)/m)
      assert.match(await complaints(left), /^PEER_DOWN node-2 /m)
    })
  })
})
