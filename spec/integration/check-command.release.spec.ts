import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import http from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { problemCatalog } from '../../lib/base/core/problems.ts'
import { editConfig } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { codedLine, hasProblem } from '../support/problems.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'

describe('starling check', () => {
  let cluster: Cluster
  const upstream = http.createServer((_request, response) =>
    response.writeHead(401, { 'www-authenticate': 'Basic realm="test"' }).end(),
  )
  before(async () => {
    await once(upstream.listen(0, '127.0.0.1'), 'listening')
    cluster = await createCluster({ nodes: 2, mirrors: ['check.test'] })
    const dir = join(cluster.node(0).dir, 'certs.d', 'check.test')
    await mkdir(dir, { recursive: true })
    await writeFile(
      join(dir, 'hosts.toml'),
      `server = "http://127.0.0.1:${(upstream.address() as AddressInfo).port}"\n[host]\n`,
    )
    await runOrFail(process.execPath, [starlingBin, 'configure', '--config', cluster.node(0).configFile])
  })
  after(() => cluster?.dispose())
  after(() => upstream.close().closeAllConnections())

  async function check(node: ClusterNode): Promise<{ code: number | null; lines: CheckLine[] }> {
    const args = [starlingBin, 'check', '--config', node.configFile, '--output', 'json']
    const run = await runToEnd(process.execPath, args, { timeoutMs: 60_000 })
    return { code: run.code, lines: JSON.parse(run.stdout) as CheckLine[] }
  }
  const shown = (lines: readonly CheckLine[]) => lines.map(({ what, verdict }) => `${what}: ${verdict}`)

  it('exits with 0 on a healthy node', async () => {
    let last: Awaited<ReturnType<typeof check>> | undefined
    const good = async () => {
      last = await check(cluster.node(0))
      return last.code === 0
    }
    // The first datagrams may not have arrived yet.
    await eventually(good, { timeoutMs: 30_000, intervalMs: 500 }).catch(() =>
      assert.fail(JSON.stringify(last)),
    )
    assert.deepEqual(shown(last?.lines ?? []), [
      'certificates: ok',
      'node: ok',
      'port: ok',
      'port: ok',
      'port: ok',
      'other nodes over TCP: ok',
      'other nodes over UDP: ok',
      'clock: ok',
      'content: ok',
      'hosts.toml: ok',
      'tags: ok',
      'private: ok',
    ])
  })

  it('only warns if hosts.toml was written before tags were checked', async () => {
    const node = cluster.node(0)
    const earlier = join(node.dir, 'earlier.yaml')
    await writeFile(earlier, `${await readFile(node.configFile, 'utf8')}resolveTags: true\n`)
    const configure = (file: string) =>
      runOrFail(process.execPath, [starlingBin, 'configure', '--config', file])
    await configure(earlier)
    const { code, lines } = await check(node)
    await configure(node.configFile)
    assert.deepEqual([code, lines.find(({ what }) => what === 'hosts.toml')?.code], [0, 'HOSTS_INCOMPLETE'])
  })

  it("lists the running node's other problems with their codes and fixes", async () => {
    const node = cluster.node(0)
    await editConfig(node, (config) => ({ ...config, shutdownGrace: '7s' }))
    await eventually(async () => hasProblem(await node.ops<StatusView>('status'), 'RESTART_REQUIRED'))
    const { code, lines } = await check(node)
    const found = lines.filter(({ verdict }) => verdict !== 'ok').map((line) => [line.code, line.fix])
    assert.deepEqual([code, found], [0, [['RESTART_REQUIRED', problemCatalog.RESTART_REQUIRED.fix]]])
    assert.match(
      (await node.cli('status')).stdout,
      /^problems: +RESTART_REQUIRED \(warning\).*\n.*shutdownGrace/m,
    )
  })

  it('reports a port in use, outdated hosts.toml files, missing CA files and unreachable bootstrap peers', async () => {
    const node = cluster.node(1)
    await node.stop()
    const registry = new URL(node.registryUrl)
    const stranger = createServer().listen(Number(registry.port), registry.hostname)
    await once(stranger, 'listening')
    const certsDir = join(node.dir, 'certs.d')
    await mkdir(join(certsDir, 'own.test'), { recursive: true })
    await writeFile(join(certsDir, 'own.test', 'hosts.toml'), 'ca = "/gone/own.pem"\n[host]\n')
    const configs = 'configs: {check.test: {tls: {ca_file: /gone/ca.pem}}}\n'
    await writeFile(join(node.dir, 'registries.yaml'), `mirrors: {other.test: , check.test: }\n${configs}`)
    try {
      await cluster.node(0).kill()
      const { code, lines } = await check(node)
      assert.equal(code, 1)
      const text = lines.map((line) => `${line.what}: ${codedLine(line)}`).join('\n')
      assert.match(text, /^node: NODE_NOT_RUNNING /m)
      assert.match(text, /^port: PORT_UNAVAILABLE TCP .*:6443 /m)
      assert.match(text, /^port: ok UDP .*:5001 /m)
      assert.match(text, /^other nodes: NO_PEERS /m)
      assert.match(text, /^hosts\.toml: HOSTS_OUTDATED .* 2 files /m)
      assert.match(text, /^registries\.yaml: HOSTS_BROKEN .*:2:\d+: \/gone\/ca\.pem /m)
      assert.match(text, /^hosts\.toml: HOSTS_BROKEN .*\/gone\/own\.pem .*own\.test/m)
    } finally {
      stranger.close()
    }
  })
})
