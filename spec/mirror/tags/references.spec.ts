import assert from 'node:assert/strict'
import { it } from 'node:test'
import { createReferences } from '../../../lib/mirror/tags/references.ts'
import { fakeCatalog } from '../../support/fake-cluster.ts'

const registry = 'registry.test'

/** Whether the check of access is told that the registry has just refused a pull of `refused`. */
async function reusesRefusal(repository: string, refused: string): Promise<boolean | undefined> {
  let hasJustRefused: boolean | undefined
  const { begin } = createReferences({
    catalog: fakeCatalog({ registries: [registry] }),
    tagRules: () => ({ resolve: true, originals: (asked: string) => [asked.replace('cache/', '')] }),
    access: {
      async refusal(_registry, _query, _builds, isKnown) {
        hasJustRefused = isKnown
        return 'private'
      },
    },
    tags: {
      attempts: {
        refusalOf: (name) => (name.repository === refused ? { state: 'refused', hasLogin: true } : undefined),
      },
    },
    clock: { monotonicMs: () => 0 },
  })
  await begin(registry, {
    target: { kind: 'tag', repository, tag: '1' },
    head: true,
    entry: 'first',
  }).leftToUpstream()
  return hasJustRefused
}

it("a pod's next secret reuses the registry's refusal, also under a rewritten name", async () => {
  assert.equal(await reusesRefusal('team/app', 'team/app'), true)
  assert.equal(await reusesRefusal('cache/team/app', 'team/app'), true)
  assert.equal(await reusesRefusal('cache/team/other', 'team/app'), false)
})
