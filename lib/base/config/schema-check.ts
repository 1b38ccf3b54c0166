import type { Ajv2020, ErrorObject } from 'ajv/dist/2020.js'
import { type ErrorCode, StarlingError } from '../core/errors.ts'
import { isObject } from '../core/is-object.ts'
import { parseDurationMs } from '../core/units.ts'
import { loadTransient } from '../system/program-files.ts'
import { textFormats } from './formats.ts'
import { describeSchemaError, type SchemaProblem } from './schema-error.ts'
import type { Schema } from './schema-parts.ts'
import type { YamlSource } from './yaml-source.ts'

function createAjv(): Ajv2020 {
  const { createCompiler } = loadTransient<typeof import('./schema-compiler.transient.ts')>(
    'lib/base/config/schema-compiler',
  )
  const ajv = createCompiler({
    strict: true,
    allErrors: true,
    verbose: true,
    allowUnionTypes: true,
    // Tests validate our schemas, so meta-schema validation and code optimization are skipped. They added 50% to the
    // compile time at every start.
    meta: false,
    validateSchema: false,
    code: { optimize: false },
  })
  for (const [name, format] of Object.entries(textFormats)) {
    ajv.addFormat(name, (text: string) => format.problem(text) === undefined)
  }
  const bound = (keyword: string, holds: (durationMs: number, limitMs: number) => boolean) =>
    ajv.addKeyword({
      keyword,
      type: 'string',
      schemaType: 'string',
      errors: false,
      validate: (limit: string, data: string) => {
        const durationMs = parseDurationMs(data)
        return durationMs === undefined || holds(durationMs, parseDurationMs(limit) ?? 0)
      },
    })
  bound('minDuration', (durationMs, limitMs) => durationMs >= limitMs)
  bound('maxDuration', (durationMs, limitMs) => durationMs <= limitMs)
  return ajv
}

export interface SchemaFindings {
  readonly errors: StarlingError[]
  /** JSON pointers of the values that the errors are about. */
  readonly wrong: string[]
  readonly unknownKeys: StarlingError[]
}

/**
 * Validates YAML against a schema. Each error has a position, and unknown keys are reported separately so that callers
 * can treat them as warnings.
 */
export type SchemaCheck = (source: YamlSource, file: string, code: ErrorCode) => SchemaFindings

/**
 * Compiles lazily, and only the parts of the schema that the file uses. A file with other keys triggers a new
 * compilation. The result is held weakly, because it keeps the compiler in memory.
 */
export function createSchemaCheck(schema: Schema): SchemaCheck {
  let compiled:
    | { readonly needed: string; readonly validate: WeakRef<ReturnType<Ajv2020['compile']>> }
    | undefined
  return (source, file, code) => {
    const part = neededFor(schema, source.value)
    const needed = JSON.stringify(part)
    const validate = (compiled?.needed === needed && compiled.validate.deref()) || createAjv().compile(part)
    compiled = { needed, validate: new WeakRef(validate) }
    const found: SchemaFindings = { errors: [], wrong: [], unknownKeys: [] }
    if (validate(source.value)) return found
    for (const raw of validate.errors ?? []) {
      const problem = describeSchemaError(raw as ErrorObject)
      if (problem === undefined) continue
      const isUnknownKey = raw.keyword === 'additionalProperties'
      const list = isUnknownKey ? found.unknownKeys : found.errors
      list.push(located(problem, source, file, code))
      if (!isUnknownKey) found.wrong.push(problem.pointer)
    }
    return found
  }
}

/** The schema with `true` in place of all properties that a value does not have. */
function neededFor(schema: Schema, value: unknown): Schema {
  const { properties } = schema
  if (!isObject(properties) || !isObject(value)) return schema
  const parts = Object.entries(properties).map(([key, part]) => [
    key,
    Object.hasOwn(value, key) ? neededFor(part as Schema, value[key]) : true,
  ])
  return { ...schema, properties: Object.fromEntries(parts) }
}

function located(problem: SchemaProblem, source: YamlSource, file: string, code: ErrorCode): StarlingError {
  const place = source.placeOf(problem.pointer, problem.part)
  return new StarlingError(code, problem.message, { hint: problem.hint, position: { file, ...place } })
}
