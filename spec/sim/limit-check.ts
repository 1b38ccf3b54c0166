/** A figure that has exceeded its limit. */
export interface Miss {
  readonly figure: string
  readonly value: number
  readonly limit: number
}

/** What one run of a sweep has shown. */
export interface LimitCheck {
  /** Failed pulls and leaks. Any of them fails the sweep. */
  readonly errors: readonly string[]
  readonly misses: readonly Miss[]
}

export function missOf(figure: string, value: number, limit: number): Miss[] {
  return value <= limit ? [] : [{ figure, value, limit }]
}

export const describeMiss = ({ figure, value, limit }: Miss): string =>
  `${figure}: ${value.toFixed(2)} > ${limit.toFixed(2)}`

/** Compares figures with their limits. A figure with several values counts with its highest. */
export function checkLimits<K extends string>(
  figures: { readonly errors?: readonly string[] } & Readonly<Record<NoInfer<K>, number | readonly number[]>>,
  limits: Readonly<Partial<Record<K, number>>>,
): LimitCheck {
  const misses = (Object.entries(limits) as [K, number][]).flatMap(([key, limit]) =>
    missOf(key, Math.max(...[figures[key] as number].flat()), limit),
  )
  return { errors: figures.errors ?? [], misses }
}
