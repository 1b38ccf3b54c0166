import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ListPods, PodFacts } from '../../../lib/base/core/pods.ts'
import { ReplacedBuilds } from '../../../lib/mirror/admission/replaced-builds.ts'
import { a, b, name } from './tag-cluster.ts'

const image = 'registry.test/web:main'
const waiting = (pullPolicy?: string) => ({ name: image, isAwaited: true, ...(pullPolicy && { pullPolicy }) })
const podWith = (images: PodFacts['images'], isFinished = false): PodFacts => ({
  namespace: 'shop',
  name: 'pod',
  uid: 'pod',
  pullSecrets: [],
  pullErrors: [],
  isFinished,
  images,
})
const accepts = (listPods: ListPods | undefined) =>
  new ReplacedBuilds({ listPods, isOwn: () => true }).isAccepted(name)
const tolerant = podWith([waiting('IfNotPresent')])

for (const [situation, pods, expected] of [
  ['a waiting pod has IfNotPresent', [tolerant], true],
  [
    'only another image has Always',
    [podWith([waiting('IfNotPresent'), { ...waiting('Always'), name: 'other' }])],
    true,
  ],
  ['only a finished pod has Always', [tolerant, podWith([waiting('Always')], true)], true],
  ['another pod has Never', [tolerant, podWith([waiting('Never')])], true],
  ['the waiting pod has Always', [podWith([waiting('Always')])], false],
  ['the policy is unknown', [podWith([waiting()])], false],
  ['the only pod never pulls', [podWith([waiting('Never')])], false],
  ['no pod waits', [podWith([{ ...waiting('IfNotPresent'), isAwaited: false }])], false],
  ['another container has Always', [podWith([waiting('IfNotPresent'), waiting('Always')])], false],
  [
    'a pod with Always may be restarting',
    [tolerant, podWith([{ ...waiting('Always'), isAwaited: false }])],
    false,
  ],
] as const)
  it(`a replaced build is ${expected ? 'accepted' : 'withheld'} if ${situation}`, async () =>
    assert.equal(await accepts(async () => [...pods]), expected))

it('a replaced build is withheld if the pods cannot be listed', async () => {
  for (const listPods of [undefined, () => Promise.reject(new Error('forbidden'))])
    assert.equal(await accepts(listPods), false)
})

it('a replaced build is reported while the node has it, until the registry confirms it', () => {
  let own = b
  const builds = new ReplacedBuilds({ listPods: undefined, isOwn: (_, digest) => digest === own })
  const codes = () => builds.problems().map(({ code }) => code)
  const served = { basis: 'unchecked', detail: '', build: { digest: b } } as const
  const confirm = (digest: typeof a) => builds.decided(name, { basis: 'unchanged', detail: '', digest })
  builds.decided(name, served)
  assert.deepEqual(codes(), [])
  builds.decided(name, { ...served, isReplaced: true })
  confirm(a)
  assert.deepEqual(codes(), ['OLD_BUILD_SERVED'])
  own = a
  assert.deepEqual(codes(), [])
  own = b
  confirm(b)
  assert.deepEqual(codes(), [])
})
