import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pullThrough } from '../support/cluster/pull.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { runCli } from '../tools/cli/run-cli.ts'
import { unpackBundle } from '../tools/cli/unpack-bundle.ts'

const name = 'registry.test/team/app:1'
const missing = 'registry.test/team/gone:2'

describe('commands on a running cluster', () => {
  let cluster: Cluster
  const ask = async (...args: string[]) => {
    const { code, stdout, stderr } = await runCli(...args, '--socket', cluster.node(1).opsSocket)
    assert.deepEqual([code, stderr], [0, ''], args.join(' '))
    return stdout
  }

  before(async () => {
    const image = await buildImage({ seed: 'shared', layers: [{ sizeBytes: 300_000 }, { sizeBytes: 5000 }] })
    cluster = await createCluster({ nodes: 2 })
    await putImage(cluster.node(0), name, image)
    await eventually(async () => /^verdict: .*node-1/m.test(await ask('where', name)))
    await pullThrough(cluster.node(1), name, image)
    await pullThrough(
      cluster.node(1),
      missing,
      await buildImage({ seed: 'nowhere', layers: [{ sizeBytes: 9 }] }),
    )
  })
  after(() => cluster?.dispose())

  it('explain describes the next pull and the recent ones', async () => {
    const next = await ask('explain', name)
    assert.match(next, /^peer order +ok +node-1 is tried first/m)
    assert.match(next, /^layer +sha256:\w+ +295 KiB +no +1 +node-1$/m)
    const last = await eventually(async () => {
      const text = await ask('explain', '--last')
      return text.includes('team/gone') && text.includes('team/app') ? text : undefined
    })
    // The test's client stores no image.
    assert.match(last, /team\/app:1 +incomplete +\d+ KiB +node-1 /)
    assert.match(last, /team\/gone:2 +incomplete +\? +the registry +\S+/)
  })

  it('top lists the nodes, events lists the pulls, and completion offers node names', async () => {
    const top = await ask('top')
    assert.match(top, /^2 of 2 nodes up, as seen by node-2; /)
    assert.match(top, /^node-2\* +alive /m)
    await eventually(async () =>
      /pull +registry\.test\/team\/app:1: .* from node-1/.test(await ask('events')),
    )
    const line = `starling drain-check --socket ${cluster.node(1).opsSocket} `
    assert.equal((await runCli('complete', line)).stdout, 'node-1\nnode-2\n')
  })

  it('spread pre-pulls onto every node and reports an unavailable image', async () => {
    const node = ['--socket', cluster.node(1).opsSocket]
    const only = await runCli('drain-check', 'node-1', ...node)
    assert.equal(only.code, 1)
    const order = ['spread', name, '--authority', join(cluster.trustDir, 'ca'), '--max-disk', '100', ...node]
    const { code, stdout, stderr } = await runCli(...order)
    assert.deepEqual([code, stderr.split('\n').sort()], [0, ['', 'node-1: done', 'node-2: done']], stdout)
    await eventually(async () => (await runCli('drain-check', 'node-1', ...node)).code === 0)
    const none = await runCli(...order, missing)
    assert.equal(none.code, 1)
    assert.match(none.stdout, /^node-2 +failed +1 of 2 .*no peer served the image/m)
    const without = await runCli('spread', name, ...node)
    assert.deepEqual([without.code, /--authority DIR/.test(without.stderr)], [2, true])
  })

  it('support-bundle writes status, configuration and logs into one archive', async () => {
    await using folder = await tempFolder('bundle')
    const file = `${folder.path}/bundle.tar.gz`
    const { configFile, logFile } = cluster.node(1)
    const args = ['--config', configFile, '--log', logFile, '--output', file]
    const { code, stdout } = await runCli('support-bundle', ...args)
    assert.equal(code, 0)
    const files = await unpackBundle(file)
    for (const part of ['status.json', 'peers.json', 'transfers.json', 'check.txt', 'config.yaml', 'log.txt'])
      assert.ok((files.get(part)?.length ?? 0) > 50, `${part}: ${stdout}`)
  })
})
