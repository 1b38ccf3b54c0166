import assert from 'node:assert/strict'
import { readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { digestOnDisk, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'

const inferredCodes: readonly ProblemCode[] = ['MIRROR_BYPASSED', 'LAYERS_MISSING']

describe("a node that cannot read containerd's configuration", { skip: skipLab }, () => {
  it('infers discarded layers and a bypass from CRI pulls', async () => {
    await using lab = await startLab({ nodes: 1, cri: true })
    const { starling, containerd } = lab.node(0)
    const status = () => starling.ops<StatusView>('status')
    const inferred = async () =>
      (await status()).problemDetails?.flatMap(({ code }) => (inferredCodes.includes(code) ? code : []))
    const bypassMetric = () =>
      starling.metric('starling_problems_by_code', '{code="MIRROR_BYPASSED",severity="warning"}')
    const imageOf = (seed: string, base?: PlatformImage) =>
      buildImage({ seed, layers: [{ sizeBytes: 50_000 }], ...(base && { base }) })
    const pull = async (name: string, base?: PlatformImage) => {
      const image = await imageOf(name, base)
      await lab.push(`${name}:1`, image)
      using cri = openCri(containerd.socket)
      await cri.pull(`${registry}/${name}:1`)
      await waitHolders(starling, `${registry}/${name}:1`, [starling.name])
      return image
    }
    const original = await readFile(containerd.configFile, 'utf8')
    const restartWith = async (text: string) => {
      const before = (await status()).store.sinceMs
      await writeFile(containerd.configFile, text)
      await containerd.restart()
      await eventually(
        async () => {
          const { state, sinceMs } = (await status()).store
          return state === 'connected' && sinceMs > before
        },
        { timeoutMs: 20_000 },
      )
    }

    await restartWith(
      original.replace(/(?<=(?:v1\.images|"containerd)"\]\n)/, 'discard_unpacked_layers = true\n'),
    )
    const base = await pull('discarded-1')
    await pull('discarded-2')
    await containerd.collect()
    await eventually(async () => hasProblem(await status(), 'LAYERS_MISSING', 'discarded-1', 'discarded-2'))
    assert.deepEqual(await inferred(), ['LAYERS_MISSING'])
    const check = await runToEnd(process.execPath, [
      starlingBin,
      'check',
      '--config',
      starling.configFile,
      '--output',
      'json',
    ])
    assert.ok((JSON.parse(check.stdout) as CheckLine[]).some(({ code }) => code === 'LAYERS_MISSING'))

    // Containerd skips the base layer, whose snapshot exists, and neither imports nor ctr use the mirror.
    await restartWith(original)
    for (const name of ['a', 'b']) {
      await pull(`derived-${name}`, base)
      const other = await imageOf(`other-${name}`)
      await lab.import(0, `${registry}/imported@${other.root.digest}`, other)
      await lab.push(`ctr-${name}:1`, await imageOf(`ctr-${name}`))
      await containerd.ctr('content', 'fetch', `${registry}/ctr-${name}:1`)
      await waitHolders(starling, `${registry}/ctr-${name}:1`, [starling.name])
    }
    // Talos pulls with its own resolver, adds these names and drops the layers.
    for (const name of ['talos-a', 'talos-b', 'talos-c']) {
      const image = await imageOf(name)
      const [tag, { digest }] = [`${registry}/${name}:1`, image.root]
      await lab.push(`${name}:1`, image)
      await containerd.ctr('content', 'fetch', tag)
      await containerd.ctr('images', 'tag', tag, digest, `${registry}/${name}@${digest}`)
      await waitHolders(starling, `${registry}/${name}@${digest}`, [starling.name])
      await containerd.ctr('content', 'rm', image.layers[0]!.digest)
    }
    assert.equal(await digestOnDisk(containerd, base.layers[0]!.digest), undefined)
    assert.deepEqual(await inferred(), [])

    // The bypass begins only after the node's own test has succeeded.
    const link = join(starling.dir, 'certs.d-link')
    await symlink('certs.d', link)
    await restartWith(original.replace(/(?<=config_path = ["'])[^"']*/g, '$&-link'))
    await eventually(async () => (await status()).containerd?.some(({ detail }) => /reaches/.test(detail)))
    await rm(link)
    await pull('bypass-1')
    await pull('bypass-2')
    await eventually(async () => hasProblem(await status(), 'MIRROR_BYPASSED', 'bypass-1', 'bypass-2'))
    assert.equal(await bypassMetric(), 1)
    await containerd.pull(`${registry}/bypass-1:1`)
    await eventually(async () => (await inferred())?.length === 0)
    assert.equal(await bypassMetric(), 0)
  })
})
