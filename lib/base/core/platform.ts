/** The platform of a machine or image (OCI image specification), normalized as in containerd. */
export interface Platform {
  readonly os: string
  readonly architecture: string
  /** Absent for an architecture's default variant, such as v7 for `arm`. In a query, absent matches any variant. */
  readonly variant: string | undefined
  /** Distinguishes Windows images. */
  readonly osVersion?: string
}

/** Other names of architectures, as containerd knows them (containerd/platforms, `normalizeArch`). */
const otherNames = new Map<string, readonly [architecture: string, variant?: string]>([
  ['i386', ['386', '']],
  ['x86_64', ['amd64']],
  ['x86-64', ['amd64']],
  ['aarch64', ['arm64']],
  ['armhf', ['arm', 'v7']],
  ['armel', ['arm', 'v6']],
])
const usualVariants = new Map([
  ['amd64', 'v1'],
  ['arm64', 'v8'],
])
const newestVariant = 9

/** Normalizes a platform's names as containerd does. */
function normalised(os: string, architecture: string, variant: string): Platform {
  const name = architecture.toLowerCase()
  const [known, ownVariant = variant.toLowerCase()] = otherNames.get(name) ?? [name]
  const version = known.startsWith('arm') ? ownVariant.replace(/^v?(\d)(?:\.0)?$/, 'v$1') : ownVariant
  const isUsual = version === '' || version === usualVariants.get(known)
  return {
    os: os.toLowerCase() === 'macos' ? 'darwin' : os.toLowerCase(),
    architecture: known,
    variant: isUsual ? undefined : version,
  }
}

/** `linux/amd64`, `linux/arm/v7` or `all`, in any of their spellings; undefined for anything else. */
export function parsePlatform(text: string): Platform | 'all' | undefined {
  if (text.toLowerCase() === 'all') return 'all'
  const match = /^([a-z0-9]+)\/([a-z0-9_-]+)(?:\/([a-z0-9.]+))?$/i.exec(text.trim())
  return match === null ? undefined : normalised(match[1] ?? '', match[2] ?? '', match[3] ?? '')
}

/** Reads the platform from a descriptor or image config, if it has one. */
export function readPlatform(value: unknown): Platform | undefined {
  const fields = (value ?? {}) as Record<string, unknown>
  const { os, architecture, variant, 'os.version': osVersion } = fields
  if (typeof os !== 'string' || typeof architecture !== 'string' || os === '' || architecture === '')
    return undefined
  const platform = normalised(os, architecture, typeof variant === 'string' ? variant : '')
  return platform.os === 'windows' && typeof osVersion === 'string' ? { ...platform, osVersion } : platform
}

export function formatPlatform({ os, architecture, variant }: Platform): string {
  return [os, architecture, variant].filter(Boolean).join('/')
}

/** Whether a platform matches the wanted one. An unspecified platform matches all. */
export function matches(platform: Platform | undefined, wanted: Platform | 'all'): boolean {
  if (wanted === 'all' || platform === undefined) return true
  const sameVariant = wanted.variant === undefined || wanted.variant === variantOf(platform)
  return platform.os === wanted.os && platform.architecture === wanted.architecture && sameVariant
}

/**
 * Selects an image as containerd does (containerd/platforms, `Only`): the exact platform, then compatible ones such as
 * arm/v7 on arm64, then an unspecified one. Returns undefined if none fits.
 */
export function bestFor<T extends { readonly platform: Platform | undefined }>(
  images: readonly T[],
  machine: Platform,
): T | undefined {
  for (const wanted of runnable(machine)) {
    const found = images.find(({ platform }) => platform !== undefined && isSame(platform, wanted))
    if (found !== undefined) return found
  }
  return images.find(({ platform }) => platform === undefined)
}

type Kind = Pick<Platform, 'os' | 'architecture' | 'variant'>

/** The platforms that a machine can run, in order of preference. */
function runnable({ os, architecture, variant }: Platform): readonly Kind[] {
  const older = (of: string, from: number, to: number): Kind[] =>
    Array.from({ length: Math.max(0, from - to + 1) }, (_, index) => {
      const version = `v${from - index}`
      return { os, architecture: of, variant: version === usualVariants.get(of) ? undefined : version }
    })
  const version = Math.min(newestVariant, Math.trunc(Number(variant?.slice(1))))
  switch (architecture) {
    case 'amd64':
      return [...older('amd64', version || 1, 1), { os, architecture: '386', variant: undefined }]
    case 'arm':
      return older('arm', version || 7, 5)
    case 'arm64':
      return [
        ...arm64Variants(variant).map((one) => ({ os, architecture, variant: one })),
        ...older('arm', 8, 5),
      ]
    default:
      return [{ os, architecture, variant }]
  }
}

/** Version 9.N includes version 8.(N + 5). */
function arm64Variants(variant = 'v8'): (string | undefined)[] {
  const [, major, digit = '0'] = /^v([89])(?:\.(\d))?$/.exec(variant) ?? []
  if (major === undefined) return [variant, undefined]
  const from = (name: string, minor: number) =>
    Array.from({ length: minor }, (_, index) => `${name}.${minor - index}`)
  const minor = Number(digit)
  if (major === '8') return [...from('v8', minor), undefined]
  return [...from('v9', minor), 'v9', ...from('v8', Math.min(9, minor + 5)), undefined]
}

function isSame(platform: Platform, wanted: Kind): boolean {
  return (
    platform.os === wanted.os &&
    platform.architecture === wanted.architecture &&
    variantOf(platform) === variantOf(wanted)
  )
}

function variantOf({ architecture, variant }: Kind): string | undefined {
  return architecture === 'arm' ? (variant ?? 'v7') : variant
}
