/** The first patch releases that report pins to the kubelet, for new (`fresh`) and for existing (`known`) images. */
const firstPatches: Readonly<Record<string, readonly [fresh: number, known: number]>> = {
  '1.6': [22, 25],
  '1.7': [3, 10],
}

/**
 * Returns a warning if this containerd version does not fully support pinning. An unparsable version is assumed to be
 * recent.
 */
export function pinProblem(version: string): string | undefined {
  const [, series = '', patch = ''] = /(\d+\.\d+)\.(\d+)/.exec(version) ?? []
  const never = Number.POSITIVE_INFINITY
  const [fresh, known] = firstPatches[series] ?? (Number.parseFloat(series) < 1.6 ? [never, never] : [0, 0])
  if (series === '' || Number(patch) >= known) return undefined
  const [what, which] =
    Number(patch) >= fresh
      ? ['pins of images that existed before their import', 'those images']
      : ['pins', 'imported images']
  return `containerd ${series}.${patch} does not report ${what}, so the kubelet may remove ${which} under disk pressure; upgrade to 1.6.25, 1.7.10 or later`
}
