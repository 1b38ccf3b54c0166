import { isObject } from '../core/is-object.ts'
import type { Schema } from './schema-parts.ts'
import { pointerTo } from './yaml-reader.ts'
import type { YamlSource } from './yaml-source.ts'

/** The booleans of YAML 1.1 (yaml.org/type/bool), which Go's parsers still accept. */
const switches: ReadonlyMap<string, boolean> = new Map(
  (
    [
      [true, ['y', 'yes', 'on', 'true']],
      [false, ['n', 'no', 'off', 'false']],
    ] as const
  ).flatMap(([value, words]) => words.map((word) => [word, value] as const)),
)

/**
 * Coerces values to their schema types as K3s does: `012345` stays a string where one is expected, and `yes` or `on`
 * become booleans. Other values are unchanged.
 */
export function coerceTypes(source: YamlSource, schema: Schema): unknown {
  const fit = (value: unknown, part: Schema, pointer: string): unknown => {
    if (Array.isArray(value)) {
      const items = part.items as Schema | undefined
      return items === undefined
        ? value
        : value.map((item, index) => fit(item, items, pointerTo(pointer, index)))
    }
    if (typeof value === 'object' && value !== null) {
      const known = (part.properties ?? {}) as Readonly<Record<string, Schema>>
      const fitted: Record<string, unknown> = Object.create(null)
      for (const [key, child] of Object.entries(value)) {
        const own = Object.hasOwn(known, key) ? known[key] : part.additionalProperties
        fitted[key] = fit(child, isObject(own) ? own : {}, pointerTo(pointer, key))
      }
      return fitted
    }
    const wanted = [part.type].flat()
    if (wanted.includes('string')) return source.typedAt(pointer) ?? value
    if (wanted.includes('boolean') && typeof value === 'string')
      return switches.get(value.toLowerCase()) ?? value
    return value
  }
  return fit(source.value, schema, '')
}
