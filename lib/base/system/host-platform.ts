import type { Platform } from '../core/platform.ts'

/** Node.js architecture names that differ from their OCI equivalents. */
const architectures = new Map<string, string>([
  ['x64', 'amd64'],
  ['ia32', '386'],
  ['ppc64', 'ppc64le'],
  ['mipsel', 'mipsle'],
])

export function hostPlatform(architecture: string = process.arch): Platform {
  return { os: 'linux', architecture: architectures.get(architecture) ?? architecture, variant: undefined }
}
