import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PulledLayer } from '../../../lib/mirror/activity/pull-codec.ts'
import { sourceText } from '../../../lib/node/ops/page/pulls.js'

const layer = (source: PulledLayer['source'], bytes: number, ...from: string[]) => ({
  digest: '',
  sizeBytes: 100,
  source,
  bytes,
  from,
})

test('the dashboard names the sources of a pull, the largest share first', () => {
  const layers = [layer('local', 100), layer('peers', 30, 'a.lan'), layer('registry', 50)]
  assert.match(sourceText(layers, '.lan'), /registry and a$/)
  assert.match(sourceText([...layers, layer('peers', 30, 'a.lan')], '.lan'), / a and the registry$/)
  assert.equal(sourceText([layer('local', 100), layer('peers', 0)]), sourceText([layer('waiting', 0)]))
})
