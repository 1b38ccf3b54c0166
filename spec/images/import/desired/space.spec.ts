import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Build } from '../../../../lib/base/archive/import-entries.ts'
import { parseSurvey } from '../../../../lib/images/import/cluster/survey.ts'
import { DiskBudget } from '../../../../lib/images/import/desired/space.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const platform = 'linux/amd64'
const build = { platforms: [platform], maxDiskPercent: 50 } as unknown as Build
const layer = (name: string) => [
  { digest: fakeDigest(name), sizeBytes: 100, platforms: [], isOptional: false },
]

it("an import's snapshots count against the disk that a peer reports for them", () => {
  const reported = { freeBytes: 9000, sizeBytes: 10_000, snapshots: { freeBytes: 800, sizeBytes: 1000 } }
  const budget = new DiskBudget(platform, parseSurvey({ platform, disk: reported })?.disk, () => false)
  assert.equal(budget.leftBytes(build, layer('first')), 100)
  budget.reserve(build, layer('first'))
  const fits = (name: string, isUpdate = false) => budget.fits(build, layer(name), isUpdate)
  assert.deepEqual([fits('first'), fits('second'), fits('second', true)], [true, false, true])
})
