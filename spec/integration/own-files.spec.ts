import assert from 'node:assert/strict'
import { existsSync, globSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { type ClusterNetwork, loopbackNetwork, reserveAddress } from '../support/cluster/network.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { skipWithout } from '../support/requirements.ts'
import { type Lab, madeUp, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { pull } from './private-lab.ts'

const waits = { timeoutMs: 30_000 }
/** The mount is private to the process and disappears with it. */
const fillDisk =
  'mount -t tmpfs -o size=256k tmpfs data && { head -c 1m /dev/zero > data/filler; exec "$@"; }'

describe("pulls on a node with the chart's settings", { skip: skipLab }, () => {
  let lab: Lab
  let isDiskFull = false
  let images = 0
  const starling = () => lab.node(0).starling
  const at = (...names: string[]) => join(starling().dir, ...names)
  const status = () => starling().ops<StatusView>('status')
  const listsMirror = async () =>
    (await readFile(at('certs.d', madeUp, 'hosts.toml'), 'utf8').catch(() => '')).includes(
      starling().registryUrl,
    )
  const newImage = () => buildImage({ seed: `own-${++images}`, layers: [{ sizeBytes: 1_000 }] })

  async function pullFromRegistry(): Promise<void> {
    const image = await newImage()
    await lab.push(`team/app:${images}`, image)
    await pull(lab.node(0), `${registry}/team/app:${images}`)
  }

  async function pullFromPeer(): Promise<void> {
    const image = await newImage()
    const name = `${madeUp}/team/app:${images}`
    await lab.import(1, name, image)
    await waitHolders(starling(), name, [lab.node(1).starling.name])
    await eventually(listsMirror, waits)
    await pull(lab.node(0), name)
  }

  async function emptyIssuedFiles(): Promise<void> {
    for (const name of await readdir(at('data', 'issued'))) await writeFile(at('data', 'issued', name), '')
  }

  before(async () => {
    const network: ClusterNetwork = {
      ...loopbackNetwork(),
      hostAddress: reserveAddress(),
      commandFor: (_, file, args) =>
        isDiskFull ? ['unshare', '--mount', 'sh', '-c', fillDisk, 'sh', file, ...args] : [file, ...args],
    }
    lab = await startLab({
      nodes: 2,
      cri: true,
      network,
      configure: (config, { dir }) => ({
        ...config,
        manageHosts: true,
        removeHostsAtStop: true,
        trust: { authority: join(dir, '..', 'trust', 'ca') },
      }),
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  it('succeed while the data directory is deleted under the running node, which keeps its identity', async () => {
    const { peerId } = await status()
    await rm(at('data'), { recursive: true, maxRetries: 3 })
    await Promise.all([
      pullFromRegistry().then(pullFromPeer),
      eventually(() => existsSync(at('data/issued/psk')), waits),
    ])
    await eventually(async () => !(await status()).problems.some((line) => /issued/.test(line)), waits)
    await starling().stop()
    await starling().start()
    assert.equal((await status()).peerId, peerId)
  })

  it('succeed through a copied, moved or linked certs.d, also after a stop', async () => {
    const pullThrough = async (dir: string) => {
      const image = await newImage()
      await lab.push(`team/app:${images}`, image)
      await lab
        .node(0)
        .containerd.ctr('content', 'fetch', '--hosts-dir', at(dir), `${registry}/team/app:${images}`)
    }
    await eventually(listsMirror, waits)
    await mkdir(at('links'))
    // Like a shell's `*`, this omits the hidden files at the top level.
    for (const name of globSync('*', { cwd: at('certs.d') })) {
      await cp(at('certs.d', name), at('copied', name), { recursive: true })
      await symlink(at('certs.d', name), at('links', name))
    }
    await cp(at('certs.d', registry, 'hosts.toml'), at('alone', registry, 'hosts.toml'))
    await pullThrough('links')
    await pullThrough('copied')
    await starling().stop()
    await pullThrough('copied')
    await pullThrough('alone')
    await rename(at('copied'), at('moved'))
    await symlink(at('moved'), at('linked'))
    await pullThrough('moved')
    await pullThrough('linked')
    await starling().start()
  })

  it('succeed after a crash that damaged the certificates, and the node recovers', async () => {
    await starling().kill()
    await emptyIssuedFiles()
    await pullFromRegistry()
    await starling().start()
    await pullFromPeer()
  })

  it('succeed after a crash if the data directory is then deleted', async () => {
    await starling().kill()
    await rm(at('data'), { recursive: true })
    assert.equal(await listsMirror(), true)
    await pullFromRegistry()
  })

  it('succeed after a start on a full disk, and use the mirror once there is space', {
    skip: skipWithout('unshare'),
  }, async () => {
    await rm(at('certs.d'), { recursive: true })
    await mkdir(at('data'))
    isDiskFull = true
    starling().launch()
    isDiskFull = false
    await eventually(async () => (await status()).sharing.active, waits)
    assert.ok(hasProblem(await status(), 'CERTIFICATE_RENEWAL_FAILED', 'disk space'))
    assert.equal(await listsMirror(), false)
    await pullFromRegistry()
    await rm(`/proc/${starling().pid}/root${at('data', 'filler')}`)
    await pullFromPeer()
    await starling().kill()
  })

  it('succeed after a start that fails, which leaves no mirror entry and no key of the cluster', async () => {
    await starling().start()
    await starling().kill()
    const config = await readFile(starling().configFile, 'utf8')
    await writeFile(starling().configFile, config.replace(/authority: .*/, 'authority: /nowhere'))
    await assert.rejects(starling().start(), /ended by itself/)
    assert.deepEqual(globSync('{*,.starling*}', { cwd: at('certs.d') }), [])
    const keys = globSync('**/{*.key,psk}', { cwd: at('data') }).map((path) => basename(path))
    assert.deepEqual(keys, ['identity.key'])
    await pullFromRegistry()
  })
})
