import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  bestFor,
  formatPlatform,
  matches,
  type Platform,
  parsePlatform,
  readPlatform,
} from '../../../lib/base/core/platform.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'

const platform = (text: string): Platform => {
  const parsed = parsePlatform(text)
  assert.ok(parsed !== undefined && parsed !== 'all', text)
  return parsed
}

describe('a platform', () => {
  it('normalizes aliases', () => {
    const names = {
      'linux/amd64': ['linux/x86_64', 'linux/x86-64', 'Linux/AMD64', 'linux/amd64/v1'],
      'linux/arm64': ['linux/aarch64', 'linux/arm64/v8', 'linux/arm64/8', 'linux/AArch64'],
      'linux/386': ['linux/i386'],
      'linux/arm/v7': ['linux/armhf', 'linux/arm/7'],
      'linux/arm/v6': ['linux/armel', 'linux/arm/v6'],
      'linux/ppc64le': ['linux/ppc64le'],
    }
    for (const [name, others] of Object.entries(names))
      for (const other of others) assert.equal(formatPlatform(platform(other)), name, other)
    assert.equal(parsePlatform('ALL'), 'all')
    for (const bad of ['', 'amd64', 'linux/', 'linux/a/b/c', 'linux amd64'])
      assert.equal(parsePlatform(bad), undefined, bad)
  })

  it('is read from an image config, and undefined if the config has none', () => {
    assert.deepEqual(readPlatform({ os: 'linux', architecture: 'aarch64', variant: 'v8', rootfs: {} }), {
      os: 'linux',
      architecture: 'arm64',
      variant: undefined,
    })
    assert.equal(readPlatform({ os: 'linux', architecture: 'constructor' })?.architecture, 'constructor')
    for (const none of [undefined, null, {}, { os: 'linux' }, { os: '', architecture: '' }, { os: 1 }])
      assert.equal(readPlatform(none), undefined)
  })

  it('maps Node.js architecture names to OCI names', () => {
    const named = ['x64', 'arm64', 'ppc64', 's390x'].map((name) => hostPlatform(name).architecture)
    assert.deepEqual(named, ['amd64', 'arm64', 'ppc64le', 's390x'])
  })

  it('treats arm without a variant as arm/v7', () => {
    const image = readPlatform({ os: 'linux', architecture: 'arm' })
    for (const wanted of ['linux/arm', 'linux/armhf', 'linux/arm/v7'])
      assert.equal(matches(image, platform(wanted)), true, wanted)
    assert.equal(matches(image, platform('linux/arm/v6')), false)
    assert.equal(matches(image, platform('linux/arm64')), false)
  })
})

describe('image selection for a platform', () => {
  const choose = (machine: string, ...images: string[]): string | undefined => {
    const all = images.map((name) => ({ name, platform: name === 'none' ? undefined : platform(name) }))
    return bestFor(all, platform(machine))?.name
  }

  it('prefers an exact match, then a compatible image, then one without a platform', () => {
    assert.equal(choose('linux/amd64', 'none', 'linux/386', 'linux/amd64'), 'linux/amd64')
    assert.equal(choose('linux/amd64', 'none', 'linux/386', 'linux/arm64'), 'linux/386')
    assert.equal(choose('linux/arm64', 'linux/arm/v6', 'linux/arm/v7', 'none'), 'linux/arm/v7')
    assert.equal(choose('linux/amd64', 'linux/arm64', 'none'), 'none')
  })

  it('rejects incompatible images', () => {
    assert.equal(choose('linux/amd64', 'linux/arm64', 'windows/amd64', 'linux/amd64/v3'), undefined)
    assert.equal(choose('linux/arm/v6', 'linux/arm/v7', 'linux/arm64'), undefined)
    assert.equal(choose('linux/386', 'linux/amd64'), undefined)
  })

  it('prefers the newest variant that the machine supports', () => {
    assert.equal(
      choose('linux/amd64/v3', 'linux/amd64', 'linux/amd64/v2', 'linux/amd64/v4'),
      'linux/amd64/v2',
    )
    assert.equal(choose('linux/amd64/v999999999999', 'linux/amd64'), 'linux/amd64')
  })
})
