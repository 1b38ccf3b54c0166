/** Whether a parsed value is a JSON object, a YAML mapping or a TOML table. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
