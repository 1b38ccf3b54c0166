import assert from 'node:assert/strict'
import { cp, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parse } from 'yaml'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'

const startTimeoutMs = 90_000
const sizeBytes = 2 ** 20

it('a node of 0.14.0 redirects its containerd to this version, and is upgraded once transfer.mode is deleted', {
  skip: skipLab || skipWithoutReleased(),
}, async () => {
  const settings = { private: [], resolveTags: true, manageHosts: true }
  await using lab = await startLab({ nodes: 2, started: 0, cri: true, settings })
  const [holder, puller] = [lab.node(0), lab.node(1)]
  const { starling } = puller
  const config = parse(await readFile(starling.configFile, 'utf8'))
  const configure = (more: object) => writeFile(starling.configFile, JSON.stringify({ ...config, ...more }))
  const keyCopies = async () =>
    (await readdir(join(starling.dir, 'certs.d'))).filter((name) => name.endsWith('.pem'))

  async function pullFromHolder(tag: string): Promise<void> {
    const name = `${registry}/team/app:${tag}`
    await lab.cluster.waitWhole(undefined, startTimeoutMs)
    await lab.push(`team/app:${tag}`, await buildImage({ seed: tag, layers: [{ sizeBytes }] }))
    await kubeletPull(holder, name)
    await waitHolders(starling, name, [holder.starling.name])
    await kubeletPull(puller, name)
    assert.ok(lab.proxy.bytesOf(starling.name) < sizeBytes / 10)
  }

  // That version copies only the trust files that are inside its data directory.
  const trust = { dir: join(config.dataDir, 'issued') }
  await cp(starling.trustDir, trust.dir, { recursive: true })
  await configure({ trust, transfer: { mode: 'redirect' } })
  starling.bin = await releasedBin()
  await Promise.all(lab.nodes.map((node) => node.starling.start(startTimeoutMs)))
  await eventually(async () => (await keyCopies()).length === 2)
  await pullFromHolder('redirected')
  assert.ok(await starling.metric('starling_redirects_total', 'outcome="sent"'))

  await starling.stop()
  starling.bin = holder.starling.bin
  await assert.rejects(starling.start(startTimeoutMs), /the key transfer\.mode \(set to redirect\)/)
  await configure({ trust })
  await starling.start(startTimeoutMs)
  await eventually(async () => (await keyCopies()).length === 0)
  await pullFromHolder('proxied')
})
