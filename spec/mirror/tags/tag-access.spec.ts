import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { TagNote } from '../../../lib/base/core/cluster.ts'
import { TagFacts } from '../../../lib/mirror/admission/tag-facts.ts'
import { ClusterBuilds } from '../../../lib/mirror/tags/cluster-builds.ts'
import type { MachineTag, MachineTagOptions } from '../../../lib/mirror/tags/machine-tags.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'
import { TagPulls } from '../../../lib/mirror/tags/tag-pulls.ts'
import { fakeDigest, recordingMetrics } from '../../support/fake-cluster.ts'

const name = { registry: 'r.test', repository: 'app', tag: '1' }
const [older, newer] = [fakeDigest('older'), fakeDigest('newer')]
const note = (kind: TagNote['kind'], digest = newer): TagNote => ({
  kind,
  digest,
  sequence: digest === newer ? 2 : 1,
})

/** The cluster holds each noted build, and prefers the last one. The registry refuses anonymous requests. */
function resolverWith(known: readonly TagNote[], { isUnrestricted = false, dependsOnBuild = false } = {}) {
  const sides = () => known.map(({ digest }) => ({ digest, holders: 1 }))
  function last(_: unknown, { only }: MachineTagOptions = {}): MachineTag {
    const side = sides().findLast(({ digest }) => only?.includes(digest) ?? true)
    return side === undefined ? { state: 'unknown' } : { state: 'agreed', ...side }
  }
  const notes = { of: () => [...known], isOwn: () => false, served() {} }
  const clock = { monotonicMs: () => 0, wallMs: () => 0 }
  return new TagFacts({
    builds: new ClusterBuilds({
      catalog: { findTag: () => ({ state: 'disputed', sides: sides() }) },
      machineTags: { known: last, find: async (...query) => last(...query) },
      notes,
      images: { accessOf: () => ({ isOpen: true, reason: 'public' }) },
      tagRules: () => ({ resolve: 'current', disputed: 'refuse' }),
    }),
    notes,
    clock,
    pulls: new TagPulls(new PullRecords(), clock),
    images: { dependsOnBuild: () => dependsOnBuild },
    check: async () => ({ state: 'refused', hasCredentials: false }),
    isUnavailable: async () => false,
    publicBy: () => undefined,
    isUnrestricted: () => isUnrestricted,
    hasOtherMirror: () => false,
    metrics: recordingMetrics(),
  })
}

for (const kind of ['served', 'imported'] as const)
  it(`does not serve a build that is ${kind} after the check of access`, async () => {
    const known = [note('served', older)]
    const resolution = resolverWith(known).begin(name, { entry: 'second' })
    assert.deepEqual(await resolution.builds, [older])
    known.push(note(kind))
    assert.equal((await resolution.decide()).build?.digest, older)
  })

it('checks access to the chosen build alone if the builds differ in access, or after a failure', async () => {
  const known = [note('served', older), note('served')]
  assert.deepEqual(await resolverWith(known).begin(name).builds, [older, newer])
  assert.deepEqual(await resolverWith(known, { dependsOnBuild: true }).begin(name).builds, [newer])
  assert.deepEqual(await resolverWith(known).begin(name, { entry: 'second' }).builds, [newer])
})

for (const [kind, expected] of [
  ['public', newer],
  ['copied', newer],
  ['served', undefined],
] as const)
  it(`without private, a refusal ${expected ? 'does not withhold' : 'withholds'} a build that is noted as ${kind}`, async () => {
    const resolver = resolverWith([note('public', older), note(kind)], { isUnrestricted: true })
    for (const entry of ['second', undefined] as const)
      assert.equal((await resolver.begin(name, { entry }).decide()).build?.digest, expected)
  })
