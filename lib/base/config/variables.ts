import { type ErrorCode, StarlingError } from '../core/errors.ts'
import { pointerTo } from './yaml-reader.ts'
import type { YamlSource } from './yaml-source.ts'

export type Variables = Readonly<Record<string, string | undefined>>

/** Matches `${NAME}`, `${NAME:-default}`, and the escape `$${NAME}`. */
const variable = /(\$?)\$\{([A-Za-z_]\w*)(?::-([^}]*))?\}/g

/**
 * Expands environment variables in parsed strings, so that a value cannot change the YAML structure.
 * @returns the expanded value, and a positioned error for each unset variable
 */
export function fillVariables(
  source: YamlSource,
  variables: Variables | undefined,
  file: string,
  code: ErrorCode,
): { readonly value: unknown; readonly errors: readonly StarlingError[] } {
  const errors: StarlingError[] = []
  if (variables === undefined) return { value: source.value, errors }
  const fillText = (text: string, pointer: string) =>
    text.replace(variable, (whole, dollar: string, name: string, instead: string | undefined) => {
      if (dollar !== '') return whole.slice(1)
      const value = variables[name] || instead
      if (value !== undefined) return value
      const hint = `set it in the environment of the process, or write \${${name}:-default}`
      const position = { file, ...source.placeOf(pointer, 'value') }
      errors.push(
        new StarlingError(code, `the variable ${name} is not set`, {
          reason: 'unset-variable',
          hint,
          position,
        }),
      )
      return ''
    })
  const fill = (value: unknown, pointer: string): unknown => {
    if (typeof value === 'string') return value.includes('${') ? fillText(value, pointer) : value
    if (Array.isArray(value)) return value.map((item, index) => fill(item, pointerTo(pointer, String(index))))
    if (typeof value !== 'object' || value === null) return value
    const filled = Object.create(null) as Record<string, unknown>
    for (const [key, item] of Object.entries(value)) filled[key] = fill(item, pointerTo(pointer, key))
    return filled
  }
  return { value: fill(source.value, ''), errors }
}
