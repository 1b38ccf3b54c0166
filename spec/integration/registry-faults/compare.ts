import assert from 'node:assert/strict'
import { after, before, it } from 'node:test'
import { isServerError } from '../../../lib/mirror/access/rules/pull-errors.ts'
import { skipWithoutNamespaces } from '../../support/cluster/namespaces.ts'
import type { ContainerdRelease } from '../../support/containerd-release.ts'
import { elapse } from '../../support/elapse.ts'
import type * as limits from '../../support/limits.ts'
import { skipWithout } from '../../support/requirements.ts'
import { type FaultCase, mayGetOldBuild, mustGetOldBuild, titleOf } from './cases.ts'
import { type FaultLab, startFaultLab } from './lab.ts'

export const skip = skipWithout('root', 'containerd', 'ctr', 'unshare') || skipWithoutNamespaces()
export const gatewayTimeout = 'manifest 5xx permanently, private'

/**
 * Defines a test for each fault, which compares a pull with that of a control. The tests share one lab.
 * @param measure comes from the spec, because `npm run bench -- limits` runs only the specs that import it
 */
export function compareAll(
  cases: readonly FaultCase[],
  measure: typeof limits.measure,
  release?: ContainerdRelease,
): void {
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
