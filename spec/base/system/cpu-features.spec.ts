import assert from 'node:assert/strict'
import { test } from 'node:test'
import { detectHardwareAes } from '../../../lib/base/system/cpu-features.ts'
import { fc } from '../../support/fast-check.ts'

const x86 = (flags: string) => `processor\t: 0\nflags\t\t: fpu sse2 ${flags}\nvmx flags\t: ept\n`
const arm = (features: string) => `processor\t: 0\nFeatures\t: fp asimd ${features}\nCPU part\t: 0xd08\n`
const fastX86 = x86('pclmulqdq ssse3 aes')
const fastArm = arm('aes pmull sha2 crc32')

for (const [name, cpuInfo, env, expected] of [
  ['a current x86 CPU', fastX86, {}, true],
  ['kvm64', x86('pni cx16 hypervisor'), {}, false],
  ['a virtual CPU without carry-less multiplication', x86('ssse3 aes'), {}, false],
  ['a Raspberry Pi 5', fastArm, {}, true],
  ['a Raspberry Pi 4', arm('evtstrm crc32 cpuid'), {}, false],
  ['an unknown architecture', 'cpu\t\t: POWER9\n', {}, true],
  ['a system without /proc', '', {}, true],
  ['x86 with AES masked', fastX86, { OPENSSL_ia32cap: '~0x1200000200000000:0' }, false],
  ['x86 with a decimal mask', fastX86, { OPENSSL_ia32cap: `~${1n << 57n}` }, false],
  ['x86 with an octal mask', fastX86, { OPENSSL_ia32cap: '~0100000000000' }, false],
  ['x86 with only AVX masked', fastX86, { OPENSSL_ia32cap: '~0x1000000000000000' }, true],
  ['x86 with only extended features masked', fastX86, { OPENSSL_ia32cap: ':0' }, true],
  ['x86 with no capabilities', fastX86, { OPENSSL_ia32cap: '0' }, false],
  ['arm64 limited to NEON', fastArm, { OPENSSL_armcap: '1' }, false],
  ['arm64 limited to NEON and AES-GCM', fastArm, { OPENSSL_armcap: '0x25' }, true],
  ['arm64 with the variable for x86', fastArm, { OPENSSL_ia32cap: '0' }, true],
] as const) {
  test(`expects ${expected ? 'hardware' : 'software'} AES on ${name}`, () =>
    assert.equal(detectHardwareAes(cpuInfo, env), expected))
}

test('accepts any text as an override', async () => {
  const override = fc.string({ unit: fc.constantFrom(...'~0xX189fF:- ') })
  await fc.assert(
    fc.property(
      override,
      (text) => typeof detectHardwareAes(fastX86, { OPENSSL_ia32cap: text }) === 'boolean',
    ),
    { seed: 1, numRuns: 2000 },
  )
})
