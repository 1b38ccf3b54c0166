import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { registry, skipLab, startLab } from './containerd-lab.ts'
import { pull } from './private-lab.ts'

it("pulls follow a change to _default's CA file while a host's Starling is stopped", {
  skip: skipLab,
}, async () => {
  await using lab = await startLab({
    nodes: 1,
    cri: true,
    mirrors: ['*'],
    configure: (config) => ({ ...config, manageHosts: true }),
  })
  const { starling } = lab.node(0)
  const at = (...names: string[]) => join(starling.dir, 'certs.d', ...names)
  const useCa = (name: string) =>
    writeFile(at('_default', 'hosts.toml'), `server = ""\nca = "${name}"\n[host]\n`)
  async function pullNew(tag: string): Promise<void> {
    await lab.push(`team/app:${tag}`, await buildImage({ seed: tag, layers: [{ sizeBytes: 1000 }] }))
    await pull(lab.node(0), `${registry}/team/app:${tag}`)
  }

  await starling.stop()
  await mkdir(at('_default'), { recursive: true })
  await copyFile(join(starling.dir, '..', 'ca.crt'), at('_default', 'old.pem'))
  await useCa('old.pem')
  await starling.start()
  await pullNew('1')
  await eventually(() => existsSync(at(registry)), { timeoutMs: 60_000 })

  await starling.stop()
  await rename(at('_default', 'old.pem'), at('_default', 'new.pem'))
  await useCa('new.pem')
  await assert.doesNotReject(pullNew('2'))
})
