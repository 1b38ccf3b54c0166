import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type MirrorChange, mirrorChange } from '../../../lib/base/config/change-effects.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'

const before = 'registry: { listen: "0.0.0.0:6443" }'

const table: readonly (readonly [what: string, after: string, change: keyof MirrorChange | 'nothing'])[] = [
  ['nothing', before, 'nothing'],
  ['the log level', `${before}\nlog: { level: debug }`, 'nothing'],
  ['transfer limits', `${before}\ntransfer: { upload: { rate: 5MiB/s } }`, 'bounds'],
  ['a transfer limit', `${before}\ntransfer: { stripeWidth: 2 }`, 'bounds'],
  ['the disk limits', `${before}\nkeepUsed: { evictionPercent: 95 }`, 'bounds'],
  ['the stall timeout', 'registry: { listen: "0.0.0.0:6443", stallTimeout: 1s }', 'bounds'],
  ['the registry port', 'registry: { listen: "0.0.0.0:7443" }', 'listener'],
  ['the worker count', 'registry: { listen: "0.0.0.0:6443", workers: 3 }', 'listener'],
  ['the registry address', 'registry: { listen: "127.0.0.1:6443" }', 'listener'],
  ['the gossip port', `${before}\np2p: { listen: "0.0.0.0:5002" }`, 'network'],
]

for (const [what, after, change] of table) {
  test(`changing ${what} affects: ${change}`, () => {
    const parse = (text: string) => parseConfig(text, '/x/c.yaml', { hostname: 'h' })
    const asked = Object.entries(mirrorChange(parse(before), parse(after))).filter(([, isAsked]) => isAsked)
    assert.equal(asked.map(([part]) => part).join() || 'nothing', change)
  })
}
