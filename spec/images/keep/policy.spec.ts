import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { diskLimits } from '../../../lib/base/core/disk-space.ts'
import {
  buildMark,
  copyMark,
  isNewestBuild,
  type KeepCluster,
  marksOf,
  tagMark,
} from '../../../lib/images/keep/plan/cluster.ts'
import { isDisplaceable, type KeepPolicy, termsOf } from '../../../lib/images/keep/plan/policy.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { configWith, keptCopy } from '../../support/fixtures.ts'

const hourMs = 3_600_000

describe('the terms of a copy', () => {
  const { keepUsed, keep } = configWith({
    keepUsed: { enabled: true, period: '32h', copies: 3, exclude: ['r.test/scratch'] },
    keep: [{ images: 'r.test/base', copies: 4 }],
  })
  const policy: KeepPolicy = {
    used: keepUsed,
    rules: keep,
    diskLimits: diskLimits(),
    awaitsRules: false,
    maxCopies: 100,
    isExcluded: () => false,
    hasImports: () => false,
  }

  it('end after the period and the lag of its updates', () => {
    const [image, untilMs] = [keptCopy({ lastUsedMs: hourMs }), 35 * hourMs]
    assert.partialDeepStrictEqual(termsOf(policy, image, untilMs - 1), {
      reason: 'use',
      copies: 3,
      crossZones: false,
      untilMs,
    })
    assert.equal(termsOf(policy, image, untilMs), undefined)
  })

  it('let a last copy be displaced while its registry works, or after the period if it has none', () => {
    const results = [false, true].flatMap((isImport) =>
      [hourMs, 99 * hourMs].map((wallMs) =>
        (['up', 'down', 'none'] as const).filter((state) =>
          isDisplaceable(policy, keptCopy({ isImport, lastUsedMs: hourMs }), state, wallMs),
        ),
      ),
    )
    assert.deepEqual(results, [['up'], ['up', 'none'], ['up'], ['up', 'down', 'none']])
  })

  it('follow a rule even without use', () => {
    const terms = termsOf(policy, keptCopy({ repository: 'base/os', lastUsedMs: 0 }), hourMs)
    assert.partialDeepStrictEqual(terms, {
      reason: 'rule',
      copies: 4,
      crossZones: true,
      untilMs: Infinity,
    })
  })

  for (const [title, fields, changes, reason] of [
    ['an image that has never run', { lastUsedMs: 0 }, {}, undefined],
    ['an image in keepUsed.exclude', { repository: 'scratch/app' }, {}, undefined],
    ['a used image without keepUsed', {}, { used: undefined }, undefined],
    ["a rule's image that is not shared", { repository: 'base' }, { isExcluded: () => true }, undefined],
    ['an import', { isImport: true }, {}, 'use'],
    ["a rule's import", { repository: 'base', isImport: true }, {}, 'rule'],
    ["a rule's pulled build beside an import", { repository: 'base' }, { hasImports: () => true }, 'rule'],
    [
      "a rule's replaced import only by its use",
      { repository: 'base', isImport: true },
      { hasImports: () => true },
      'use',
    ],
  ] as const)
    it(`${reason ? 'cover' : 'do not cover'} ${title}`, () =>
      assert.equal(termsOf({ ...policy, ...changes }, keptCopy(fields), hourMs)?.reason, reason))
})

describe('a copy', () => {
  const [lower, own, higher] = ['a', 'b', 'c'].map((digit) => `sha256:${digit.repeat(64)}`) as [
    Digest,
    Digest,
    Digest,
  ]
  const copy = keptCopy({ digest: own })
  const node = fakeMember('node').record

  it('announces its platform and its build, each once', () => {
    const platform = { ...copy, path: [lower] }
    assert.partialDeepStrictEqual(marksOf(platform), [copyMark(platform), buildMark(copy)])
    assert.notDeepEqual(copyMark(platform), copyMark({ ...copy, path: [higher] }))
    assert.deepEqual(marksOf(copy), [{ ...buildMark(copy), value: copy.lastUsedMs }])
  })

  const rivals: [
    title: string,
    digest: Digest,
    keptMs: number[],
    notedMs: Record<string, number>,
    keepsTag: boolean,
  ][] = [
    ['an older copy', lower, [4], {}, true],
    ['a newer copy', higher, [4, 6], {}, false],
    ['a build of unknown age', higher, [], {}, false],
    ['a build with a newer note', higher, [4], { [higher]: 6 }, false],
    ['a build that was rolled back', lower, [6], { [own]: 7 }, true],
    ['a higher digest of the same age', higher, [5], {}, true],
    ['a lower digest of the same age', lower, [5], {}, false],
  ]
  for (const [title, digest, keptMs, notedMs, keepsTag] of rivals)
    it(`${keepsTag ? 'keeps' : 'loses'} its tag beside ${title}`, () => {
      const rival = tagMark({ ...copy, digest }, '1')
      const cluster: Partial<KeepCluster> = {
        builds: () => [own, digest],
        marked: ({ text }) => (text === rival.text ? keptMs.map((value) => ({ node, value })) : []),
        notedMs: (build) => notedMs[build.digest],
      }
      assert.equal(isNewestBuild(copy, { tag: '1', atMs: 5 }, cluster as KeepCluster), keepsTag)
    })
})
