import assert from 'node:assert/strict'
import { it } from 'node:test'
import { configWith } from '../../support/fixtures.ts'

it('every disk limit follows evictionPercent, even while keeping is off', () => {
  for (const [keys, expected] of [
    [{}, [80, 80, 84, 85]],
    [{ keepUsed: { evictionPercent: 95 } }, [90, 90, 94, 95]],
    [{ keepUsed: { evictionPercent: 70 }, transfer: { lazyMaxDiskPercent: 0 } }, [0, 65, 69, 70]],
  ] as const) {
    const config = configWith(keys)
    const { admit, spool, eviction } = config.diskLimits
    assert.deepEqual([config.transfer?.lazyMaxDiskPercent, admit, spool, eviction], expected)
  }
})
