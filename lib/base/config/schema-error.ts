import type { ErrorObject } from 'ajv'
import { advice } from '../core/advice.ts'
import { withoutPassword } from '../core/secret-text.ts'
import { textFormats } from './formats.ts'
import { shownHostKey } from './host-key.ts'
import { suggest } from './suggest.ts'
import { pointerTo } from './yaml-reader.ts'

/** A schema violation, with its message and position. */
export interface SchemaProblem {
  readonly message: string
  readonly hint: string
  readonly pointer: string
  readonly part: 'key' | 'value'
}

interface Described {
  readonly properties?: Readonly<Record<string, unknown>>
  readonly examples?: readonly unknown[]
  readonly format?: string
  readonly enum?: readonly unknown[]
  /** A secret: JSON Schema validation 2020-12, 9.4. */
  readonly writeOnly?: boolean
}

const typeNouns: Readonly<Record<string, string>> = {
  string: 'text',
  integer: 'an integer',
  number: 'a number',
  boolean: 'true or false',
  array: 'a list',
  object: 'a mapping of keys and values',
}

/** The unescaped keys of a JSON pointer. */
export function segments(pointer: string): string[] {
  return pointer
    .split('/')
    .slice(1)
    .map((part) => part.replaceAll('~1', '/').replaceAll('~0', '~'))
}

/** A pointer as people write it: `registry.listen[0]`, `mirrors."docker.io"`. */
function labelOf(pointer: string): string {
  let label = ''
  for (const part of segments(pointer)) {
    if (label === 'configs') label += `.${shownHostKey(part)}`
    else if (/^\d+$/.test(part)) label += `[${part}]`
    else label += `${label === '' ? '' : '.'}${/^[A-Za-z_][\w-]*$/.test(part) ? part : JSON.stringify(part)}`
  }
  return label === '' ? 'the file' : label
}

/** A value in an error message: short, on one line. */
function describeValue(value: unknown): string {
  if (value === null || value === undefined) return 'nothing'
  if (typeof value === 'string') {
    const text = value.includes('://') ? withoutPassword(value) : value
    return JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text)
  }
  if (typeof value === 'object') return Array.isArray(value) ? 'a list' : 'a mapping'
  return String(value)
}

/** `a, b or c` */
function anyOf(words: readonly string[]): string {
  return words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`
}

function exampleHint(pointer: string, schema: Described): string {
  const [example] = schema.examples ?? []
  if (example === undefined) return `see ${advice.command('config schema')}`
  const key = segments(pointer).findLast((part) => !/^\d+$/.test(part)) ?? ''
  const isItem = /\/\d+$/.test(pointer)
  return `for example ${isItem ? '-' : `${key}:`} ${typeof example === 'string' ? example : JSON.stringify(example)}`
}

function formatOf(schema: Described) {
  return Object.entries(textFormats).find(([name]) => name === schema.format)?.[1]
}

function describeType(error: ErrorObject, label: string, schema: Described, hint: string): [string, string] {
  const { data } = error
  const wanted = [error.params.type].flat() as string[]
  const nouns = wanted.filter((type) => type !== 'null').map((type) => typeNouns[type] ?? type)
  const noun = formatOf(schema)?.noun ?? nouns.join(' or ')
  const isMapping = wanted.includes('object')
  if (data === null)
    return [`${label} is empty`, isMapping ? 'add keys or remove it' : `set a value, ${hint}`]
  const quoted = typeof data === 'number' || typeof data === 'boolean'
  if (schema.writeOnly === true) {
    return [`${label} must be ${noun}`, quoted && wanted.includes('string') ? 'put it in quotes' : hint]
  }
  const isStructure = isMapping || wanted.includes('array')
  const text = isStructure ? 'text' : `the text ${describeValue(data)}`
  const shown = typeof data === 'string' ? text : describeValue(data)
  if (quoted && wanted.includes('string') && schema.format === undefined) {
    return [`${label} must be text, not ${shown}`, 'put it in quotes']
  }
  return [
    `${label} must be ${noun}, not ${shown}`,
    isMapping ? `see ${advice.command('config schema')}` : hint,
  ]
}

function describeFormat(
  error: ErrorObject,
  label: string,
  schema: Described,
  hint: string,
): [string, string] {
  const text = String(error.data)
  const format = Object.entries(textFormats).find(([name]) => name === error.params.format)?.[1]
  const problem = format?.problem(text) ?? ''
  const why = problem === '' ? '' : `: ${problem}`
  const not = schema.writeOnly === true ? '' : `, not ${describeValue(text)}`
  return [
    `${label} must be ${format?.noun ?? 'something else'}${not}${why}`,
    schema.examples === undefined ? 'correct it' : hint,
  ]
}

/** Translates an Ajv error. Returns undefined for one that only repeats another. */
export function describeSchemaError(error: ErrorObject): SchemaProblem | undefined {
  const pointer = error.instancePath
  const label = labelOf(pointer)
  const schema = (error.parentSchema ?? {}) as Described
  const hint = exampleHint(pointer, schema)
  const at = (message: string, todo: string, part: 'key' | 'value' = 'value', where = pointer) => ({
    message,
    hint: todo,
    pointer: where,
    part,
  })
  const { params } = error
  switch (error.keyword) {
    case 'additionalProperties': {
      const key = String(params.additionalProperty)
      const known = Object.keys(schema.properties ?? {})
      const suggestion = suggest(key, known)
      const where = pointer === '' ? '' : ` in ${label}`
      const todo =
        suggestion === undefined ? `known keys are ${known.join(', ')}` : `did you mean ${suggestion}?`
      const what = schema.writeOnly === true ? 'an unknown key' : `unknown key ${describeValue(key)}`
      return at(`${what}${where}`, todo, 'key', pointerTo(pointer, key))
    }
    case 'required': {
      const key = String(params.missingProperty)
      const choice = (schema.properties?.[key] as Described | undefined)?.enum
      const part = pointer === '' ? 'value' : 'key'
      return at(
        `${label} needs the key ${key}`,
        `add ${key}: ${choice === undefined ? '…' : anyOf(choice.map(String))}`,
        part,
      )
    }
    case 'type':
      return at(...describeType(error, label, schema, hint))
    case 'format':
      return at(...describeFormat(error, label, schema, hint))
    case 'enum':
      return at(...describeChoice(error, label, (schema.enum ?? []).map(String)))
    // The errors of the selected branch are reported separately.
    case 'if':
      return undefined
    case 'minimum':
      return at(`${label} must be at least ${params.limit}, not ${error.data}`, hint)
    case 'maximum':
      return at(`${label} must be at most ${params.limit}, not ${error.data}`, hint)
    case 'minDuration':
      return at(`${label} must be at least ${error.schema}, not ${error.data}`, hint)
    case 'maxDuration':
      return at(`${label} must be at most ${error.schema}, not ${error.data}`, hint)
    case 'minItems':
      return at(`${label} must not be an empty list`, hint)
    case 'maxItems':
      return at(`${label} has more than ${params.limit} entries`, 'remove some')
    case 'uniqueItems':
      return at(
        `${label} lists ${describeValue((error.data as unknown[])[params.i])} twice`,
        'remove one of them',
        'value',
        pointerTo(pointer, Math.max(Number(params.i), Number(params.j))),
      )
    default:
      return at(
        `${label} cannot be used: ${error.message ?? error.keyword}`,
        `see ${advice.command('config schema')}`,
      )
  }
}

function describeChoice(error: ErrorObject, label: string, known: readonly string[]): [string, string] {
  const suggestion = typeof error.data === 'string' ? suggest(error.data, known) : undefined
  return [
    `${label} must be ${anyOf(known)}, not ${describeValue(error.data)}`,
    suggestion === undefined ? 'use one of these' : `did you mean ${suggestion}?`,
  ]
}
