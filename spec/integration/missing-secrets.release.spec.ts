import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { it } from 'node:test'
import { parse, stringify } from 'smol-toml'
import { criPlugins } from '../../lib/adapters/containerd-config/cri-settings.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { outage, startAdmissionLab } from './admission-lab.ts'
import { type LabNode, registry, waitStore } from './containerd-lab.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { revoked, shop } from './private-guards-lab.ts'

const failed = 'failed'
const missing = { ...shop, secrets: { pull: undefined } }

/** From containerd 2.1, CRI otherwise pulls through the transfer service, which has its own handling of credentials. */
async function useLocalPull({ containerd, starling }: LabNode): Promise<void> {
  const settings = parse(await readFile(containerd.configFile, 'utf8')) as { plugins: Record<string, object> }
  settings.plugins[criPlugins.images] = { ...settings.plugins[criPlugins.images], use_local_image_pull: true }
  await writeFile(containerd.configFile, stringify(settings))
  await containerd.restart()
  await waitStore(starling)
}

for (const release of await containerdReleases())
  it(`containerd ${release.series} gets a private image in an outage only if the pod's secret exists`, {
    skip: skipPrefetch || release.skip,
  }, async () => {
    await using undo = new AsyncDisposableStack()
    const world = await startAdmissionLab(undo, release)
    const { name, repository, root, config, set } = await world.runInShop('secrets/app')
    async function assertNeedsSecret(): Promise<void> {
      for (const reference of [name, `${registry}/${repository}@${root.digest}`]) {
        const outcomes = []
        // The last one shows that containerd reuses no token of an earlier pull.
        for (const spec of [missing, shop, revoked, missing])
          outcomes.push(await world.firstAttempt(world.second, reference, spec))
        assert.deepEqual(outcomes, [failed, config.digest, config.digest, failed], reference)
      }
    }
    set(outage)
    assert.equal(await world.withoutStarling(name), failed)
    await assertNeedsSecret()
    if (release.series.startsWith('1.')) return
    await useLocalPull(world.second)
    await assertNeedsSecret()
  })
