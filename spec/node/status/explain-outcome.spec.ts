import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { conclude } from '../../../lib/node/status/explain-outcome.ts'

for (const [response, holdersCount, outcome] of [
  ['down', 1, 'fails'],
  ['namespaces', 1, 'credentials-required'],
  ['namespaces', 0, 'fails'],
] as const)
  it(`predicts ${outcome} in an outage for the response ${response} and ${holdersCount} holders`, () => {
    const found = conclude({
      reference: parseReference('a.test/app:1'),
      found: { code: 'peers', verdict: '' },
      steps: [{ step: 'fallback', state: 'bad', code: 'unreachable', text: '' }],
      content: [{ digest: '', kind: 'layer', sizeBytes: 1, here: false, holders: [], holdersCount }],
      asksMirror: true,
      authorization: { response, isHeld: true },
    })
    assert.deepEqual([found.outcome, found.fix !== undefined], [outcome, outcome === 'fails'])
  })

for (const response of [undefined, 'served', 'unknown'] as const)
  it(`promises no pull of an index without this platform, if the authorization is ${response}`, () => {
    const { outcome, verdict } = conclude({
      reference: parseReference('a.test/app:1'),
      found: { code: 'here', verdict: '' },
      steps: [],
      content: [{ digest: '', kind: 'index', sizeBytes: 1, here: true, holders: [], holdersCount: 1 }],
      obstacle: { code: 'rejected', text: '' },
      asksMirror: true,
      authorization: response && { response, isHeld: true },
    })
    assert.equal(outcome, 'fails')
    assert.match(verdict, /platform/)
  })
