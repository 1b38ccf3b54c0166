import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { KeptCopy } from '../../../lib/base/core/kept-image.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { MaskedPulls } from '../../../lib/images/keep/masked-pulls.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const digest = fakeDigest('manifest')
const copy = { registry: 'r.test', repository: 'app', digest, path: [], masks: 'all' } as unknown as KeptCopy

for (const [status, reasonCode, isPulled] of [
  [200, 'local', true],
  [404, 'private-manifest', true],
  [404, 'private', false],
] as const)
  it(`a request for a masked copy's manifest that ends as ${reasonCode} starts ${isPulled ? 'a' : 'no'} pull from it`, () => {
    const pulls = new MaskedPulls({ blob: () => ({}), copiesWith: () => [copy] } as never, systemClock)
    const content = { repository: 'app', kind: 'manifests', target: digest } as const
    pulls.requested({ content, from: 'containerd', status, reasonCode })
    assert.equal(pulls.has(copy), isPulled)
  })
