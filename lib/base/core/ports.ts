/**
 * `core` holds the types and interfaces that all other directories share, and imports none of them. This file defines
 * time, randomness, logging and metrics, which `lib/node` injects.
 */

export interface Clock {
  /** Milliseconds that never run backwards; the zero point means nothing. */
  monotonicMs(): number
  /** Milliseconds since 1970, as the machine's clock has it now; may jump. */
  wallMs(): number
}

export interface Rng {
  /** A number in [0, 1). */
  next(): number
}

/** Structured logging: a constant message, data as fields. pino satisfies it. */
export interface Logger {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
  child(fields: object): Logger
}

/** Records metrics, which the ops adapter exports to Prometheus. */
export interface Metrics {
  /** Adds to the counter `name` (snake_case, ends in `_total`); labels must come from a small closed set. */
  count(name: MetricName, labels?: Readonly<Record<string, string>>, amount?: number): void
  observe(name: MetricName, value: number, labels?: Readonly<Record<string, string>>): void
  set(name: MetricName, value: number, labels?: Readonly<Record<string, string>>): void
}

export type MetricName = `starling_${string}`

/** An observable value. `subscribe` returns the function that unsubscribes. */
export interface Subscribable<T> {
  current(): T
  subscribe(listener: (value: T) => void): () => void
}

/** A started part of a node. `stop` may be called more than once and always settles. */
export interface Service {
  start(): Promise<void>
  stop(): Promise<void>
}
