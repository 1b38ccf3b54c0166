/**
 * `npm run chart:schema` copies the node's configuration schema into the chart's values.schema.json, so that Helm
 * rejects a value before it reaches the nodes. Helm knows no custom formats, so they become patterns that both
 * JavaScript and Go understand. A pattern never rejects a value that a node accepts.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { configJsonSchema, containerdStore } from '../lib/base/config/config-schema.ts'
import { type TextFormatName, textFormats } from '../lib/base/config/formats.ts'
import { removedSettings } from '../lib/base/config/removed-settings.ts'
import type { Schema } from '../lib/base/config/schema-parts.ts'
import { parseDurationMs, parseSizeBytes, sizeUnits } from '../lib/base/core/units.ts'
import { projectDir } from './project.ts'

export const valuesSchemaFile = join(projectDir, 'deploy', 'helm', 'starling', 'values.schema.json')
/** Helm's schema errors cannot name a replacement, so the schema accepts these settings, and a template rejects them. */
export const removedSettingsFile = join(valuesSchemaFile, '..', 'removed-settings.json')

const durationUnits = ['ms', 's', 'm', 'h', 'd']
const minRateBytes = 256 * 2 ** 10

const amount = String.raw`\d+(\.\d+)?`
const size = `${amount}(${sizeUnits.join('|')})`
const word = '[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?'
const label = '[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?'
const port = String.raw`:\d{1,5}`
const ipv4 = String.raw`\d+(\.\d+){3}`
const ipv6 = '[0-9a-fA-F:.%]+'
const bracketed = String.raw`\[${ipv6}\]`
const host = String.raw`([\w.-]+|${bracketed})`
const scheme = '([hH][tT][tT][pP][sS]?://)?'
/** An optional port, and a trailing dot that may come before or after it. */
const ending = String.raw`(\.?(${port})?|${port}\.)`
const registry = String.raw`(${label}(\.${label})*|${bracketed})${ending}`
/** A name without a dot or a port is a Docker Hub user, not a registry. */
const dottedRegistry = String.raw`(${label}(\.${label})+|localhost|${bracketed})${ending}|${label}(\.?${port}|${port}\.)`
const component = '[A-Za-z0-9]+(([._]|__|-+)[A-Za-z0-9]+)*'
const privateName = String.raw`${scheme}(${dottedRegistry})(/${component})*(/\*{0,2})*`

const whole = (pattern: string): Schema => ({ pattern: `^(${pattern})$` })

const formats: Readonly<Record<TextFormatName, Schema>> = {
  'starling-duration': whole(`(${amount}(${durationUnits.join('|')}))+`),
  'starling-size': whole(size),
  'starling-disk-share': whole(String.raw`(100|\d{1,2}(\.\d+)?)%|${size}`),
  'starling-rate': {
    ...whole(`unlimited|${size}/s`),
    not: whole(`(${outOfRange(sizeUnits, parseSizeBytes, minRateBytes)})/s`),
  },
  'starling-node-name': whole(word),
  'starling-zone': { ...whole(`(${word})?`), maxLength: 64 },
  'starling-namespace': { ...whole(word), maxLength: 76 },
  'starling-path': { pattern: String.raw`\S`, not: { pattern: '^[A-Za-z]+://' } },
  'starling-endpoint': whole(String.raw`(\*|${ipv4}|${bracketed})${port}`),
  'starling-advertise': whole(`(${ipv4}|${bracketed})(${port})?|${ipv6}:${ipv6}|::${ipv6}`),
  'starling-host-port': whole(`${host}(${port})?|${ipv6}`),
  'starling-host': whole(`${host}|${ipv6}`),
  'starling-reference-pattern': { minLength: 1, maxLength: 256 },
  'starling-private-name': whole(privateName),
  'starling-private': whole(`credentials|${privateName}`),
  'starling-server-url': { pattern: '^https://' },
  'starling-token': { minLength: 1 },
  'starling-registry-key': whole(String.raw`\*|${scheme}${registry}/*`),
}

/** A pattern for integer amounts with one unit that lie outside the limits. Other spellings are left to the node. */
function outOfRange(
  units: readonly string[],
  parse: (text: string) => number | undefined,
  min: number,
  max?: number,
): string {
  return units
    .flatMap((unit) => {
      const factor = parse(`1${unit}`) ?? 1
      const numbers = [
        ...numbersBeyond(Math.ceil(min / factor), 'below'),
        ...(max === undefined ? [] : numbersBeyond(Math.floor(max / factor), 'above')),
      ]
      return numbers.length === 0 ? [] : [`(${numbers.join('|')})${unit}`]
    })
    .join('|')
}

/** Patterns for the integers on one side of `limit`: those of another length, and those that first differ in one digit. */
function numbersBeyond(limit: number, side: 'below' | 'above'): string[] {
  const digits = String(limit)
  const sameLength = [...digits].flatMap((digit, at) => {
    const [from, to] = side === 'below' ? [0, Number(digit) - 1] : [Number(digit) + 1, 9]
    return from > to ? [] : [String.raw`${digits.slice(0, at)}[${from}-${to}]\d{${digits.length - at - 1}}`]
  })
  if (side === 'above') return [...sameLength, String.raw`[1-9]\d{${digits.length},}`]
  return digits.length === 1 ? sameLength : [...sameLength, String.raw`\d{1,${digits.length - 1}}`]
}

/** Applies a constraint to strings. Helm then reports "value must be 'NOUN'" instead of printing the pattern. */
function explained(constraint: Schema, noun: string): Schema {
  return { if: { anyOf: [{ not: { type: 'string' } }, constraint] }, else: { const: noun } }
}

const annotations = ['$schema', 'title', 'description', 'default', 'examples', 'writeOnly']
const subschemaKeys = ['items', 'additionalProperties', 'then', 'else']
const mapValues = (map: Schema, change: (value: Schema) => unknown): Schema =>
  Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value as Schema)]))

/** Translates a part of the node's schema to draft 7, without annotations. */
function translate({ format, minDuration, maxDuration, ...schema }: Schema): Schema {
  const result: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(schema)) {
    if (annotations.includes(key) || (key === 'required' && (value as unknown[]).length === 0)) continue
    if (key === 'properties' || key === 'patternProperties')
      result[key] = mapValues(value as Schema, withVariables)
    else if (subschemaKeys.includes(key) && typeof value === 'object')
      result[key] = withVariables(value as Schema)
    else result[key] = value
  }
  if (format !== undefined) result.allOf = [{ $ref: `#/definitions/${format}` }]
  if (typeof minDuration === 'string' && typeof maxDuration === 'string') {
    const [min = 0, max] = [minDuration, maxDuration].map(parseDurationMs)
    const inRange = { not: whole(outOfRange(durationUnits, parseDurationMs, min, max)) }
    Object.assign(result, explained(inRange, `a duration from ${minDuration} to ${maxDuration}`))
  }
  return result
}

/** Only the node knows the value of a string that contains `${NAME}`. */
function withVariables(schema: Schema): Schema {
  const isText = [schema.type].flat().includes('string') || 'enum' in schema
  return isText ? { if: { $ref: '#/definitions/variable' }, else: translate(schema) } : translate(schema)
}

const propertiesOf = (schema: Schema) => schema.properties as Readonly<Record<string, Schema>>

/** Makes a translated schema accept a removed key, or a removed value, also as an entry of a mapping. */
function accepting(schema: Schema, [key, ...below]: readonly string[], value?: string): Schema {
  if (key !== undefined) {
    const properties = propertiesOf(schema)
    return { ...schema, properties: { ...properties, [key]: accepting(properties[key] ?? {}, below, value) } }
  }
  if (value === undefined) return {}
  const hasEntry = { type: 'object', not: { additionalProperties: { not: { const: value } } } }
  return { if: { anyOf: [{ const: value }, hasEntry] }, else: schema }
}

/** The `definitions` of values.schema.json, to which its hand-written `properties` refer. */
export function chartDefinitions(): Schema {
  const byRegistry = (schema: Schema = {}) => ({
    ...schema,
    propertyNames: { $ref: '#/definitions/starling-registry-key' },
  })
  const keys = propertiesOf(configJsonSchema)
  const properties = { ...keys, resolveTags: byRegistry(keys.resolveTags), flights: byRegistry(keys.flights) }
  return {
    variable: { type: 'string', pattern: String.raw`\$\{` },
    ...Object.fromEntries(
      Object.entries(formats).map(([name, format]) => [
        name,
        explained(format, textFormats[name as TextFormatName].noun),
      ]),
    ),
    namespaces: translate(propertiesOf(containerdStore).namespaces ?? {}),
    config: removedSettings.reduce(
      (schema, { key, value }) => accepting(schema, key.split('.'), value),
      translate({ ...configJsonSchema, properties }),
    ),
  }
}

if (import.meta.main) {
  const schema = { ...JSON.parse(readFileSync(valuesSchemaFile, 'utf8')), definitions: chartDefinitions() }
  writeFileSync(valuesSchemaFile, JSON.stringify(schema, undefined, 2))
  writeFileSync(removedSettingsFile, JSON.stringify(removedSettings, undefined, 2))
}
