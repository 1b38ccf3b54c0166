import { closeSync, openSync, readSync } from 'node:fs'

/** How Linux and OpenSSL name the two instructions of AES-GCM: AES rounds and carry-less multiplication. */
const architectures = [
  {
    line: /^flags\s*:(.*)$/m,
    features: ['aes', 'pclmulqdq'],
    variable: 'OPENSSL_ia32cap',
    bits: (1n << 57n) | (1n << 33n),
  },
  {
    line: /^Features\s*:(.*)$/m,
    features: ['aes', 'pmull'],
    variable: 'OPENSSL_armcap',
    bits: (1n << 2n) | (1n << 5n),
  },
] as const

/**
 * Whether OpenSSL runs AES-GCM in hardware, given the text of `/proc/cpuinfo` and the environment. Unlike a timing
 * test, this does not depend on the load. True for an unknown CPU, because most CPUs have the instructions.
 */
export function detectHardwareAes(cpuInfo: string, env: NodeJS.ProcessEnv): boolean {
  return architectures.every(({ line, features, variable, bits }) => {
    const listed = line.exec(cpuInfo)?.[1]?.split(' ')
    if (listed === undefined) return true
    return features.every((name) => listed.includes(name)) && (allowedBits(env[variable]) & bits) === bits
  })
}

/** The capabilities that an override permits: `N` replaces them, and `~N` removes some. See OPENSSL_ia32cap(3). */
function allowedBits(override = ''): bigint {
  const [, tilde, number] = /^(~?)(0x[\da-f]+|0[0-7]*|\d+)/i.exec(override) ?? []
  if (number === undefined) return ~0n
  const bits = BigInt(number.replace(/^0(?=\d)/, '0o'))
  return tilde === '' ? bits : ~bits
}

/** Reads enough for the first CPU. The complete file has hundreds of kilobytes on a large machine. */
function readCpuInfo(): string {
  const buffer = Buffer.alloc(8192)
  let file: number | undefined
  try {
    file = openSync('/proc/cpuinfo', 'r')
    return buffer.toString('latin1', 0, readSync(file, buffer))
  } catch {
    return ''
  } finally {
    if (file !== undefined) closeSync(file)
  }
}

/** False on a Raspberry Pi 4 or a `kvm64` virtual machine, for example. */
export const hasHardwareAes: boolean = detectHardwareAes(readCpuInfo(), process.env)
