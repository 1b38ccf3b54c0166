// A check that cannot fail proves nothing, so this test turns off the setting behind each promise.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { eksLayout } from '../support/kube/layouts.ts'
import { type E2eLab, only, skip, startE2eLab } from './kubernetes/e2e-lab.ts'

const layout = eksLayout(3)

describe('the acceptance suite without the features that it checks', { skip }, () => {
  let lab: E2eLab
  before(async () => {
    lab = await startE2eLab(layout, 2)
  })
  after(() => lab?.[Symbol.asyncDispose]())

  it('fails without flights, current tags and the exceptions to private, and saves support bundles', async (test) => {
    const broken = ['one-copy', 'moved-tag', 'public-outage', 'private-outage', 'import']
    const values =
      '--set=config.flights=false,resolveTags=true,public.duringOutage=false,public.imports=false'
    const { code, FAIL } = await lab.run(test, [values, ...only('peer', 'private', ...broken)])
    assert.deepEqual([code, FAIL], [1, broken])
    for (const { name } of lab.cluster.machines)
      assert.ok(
        gunzipSync(await readFile(join(lab.outputDir, 'one-copy', `${name}.tar.gz`))).includes(
          'team/rollout',
        ),
      )
  })
})
