import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { isServerError } from '../../lib/mirror/access/rules/pull-errors.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { elapse } from '../support/elapse.ts'
import { fc } from '../support/fast-check.ts'
import { measure } from '../support/limits.ts'
import { skipWithout } from '../support/requirements.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import {
  allCases,
  type FaultCase,
  mayGetOldBuild,
  mustGetOldBuild,
  titleOf,
} from './registry-faults/cases.ts'
import { type FaultLab, startFaultLab } from './registry-faults/lab.ts'

const skip = skipWithout('root', 'containerd', 'ctr', 'unshare') || skipWithoutNamespaces()
const gatewayTimeout = 'manifest 5xx permanently, private'
/** Version 0.10.0 got these wrong. */
const regressions = [
  'blob closed twice, private',
  'blob 5xx twice, public',
  'connection dropped for 14 s, public',
  gatewayTimeout,
]

function compareAll(cases: readonly FaultCase[], release?: ContainerdRelease): void {
  let lab: FaultLab
  before(async () => {
    lab = await startFaultLab(cases, release)
  })
  after(() => lab?.[Symbol.asyncDispose]())

  for (const [index, fault] of cases.entries())
    it(titleOf(fault), async (t) => {
      await elapse(index * 1_500, 'the pace of the pulls')
      for (const { registry, control, own } of await lab.compare(fault)) {
        t.diagnostic(
          `${own.build} after ${own.durationMs} ms; control: ${control.build} after ${control.durationMs} ms`,
        )
        if (fault.length === 'permanently') assert.equal(control.build, fault.how === 'slow' ? 'new' : 'none')
        if (control.build === 'new') {
          assert.notEqual(own.build, 'none', own.error ?? '')
          measure(`delay with ${titleOf(fault)} (ms)`, own.durationMs - control.durationMs, {
            atMost: 10_000,
          })
        }
        if (!mayGetOldBuild(fault)) assert.notEqual(own.build, 'old')
        if (mustGetOldBuild(fault)) assert.equal(own.build, 'old', own.error ?? '')
        if (titleOf(fault) !== gatewayTimeout) continue
        const name = { registry, repository: 'team/app', reference: '1' }
        const { error = '' } = own
        assert.ok(isServerError(error, name, new URL(`https://${registry}/v2/team/app/manifests/1`)), error)
      }
    })
}

const drawn = (
  await fc.sample(fc.shuffledSubarray([...allCases], { minLength: 6, maxLength: 6 }), { numRuns: 1 })
).flat()

for (const release of skip ? [undefined] : await testedReleases())
  describe(
    `a draw of registry faults with containerd ${release?.series ?? ''}, beside a control without Starling`,
    {
      skip: skip || release?.skip,
      concurrency: true,
    },
    () =>
      compareAll(
        allCases.filter((fault) => drawn.includes(fault) || regressions.includes(titleOf(fault))),
        release,
      ),
  )

// One lab for all would exceed the number of copies of `_default` that a node writes.
for (const [group, cases] of Map.groupBy(
  allCases,
  ({ access, length }) => `${access} registry has ${length}`,
))
  describe(
    `every fault that a ${group}, beside a control without Starling`,
    {
      skip: skip || beyondGate,
      concurrency: true,
    },
    () => compareAll(cases),
  )
