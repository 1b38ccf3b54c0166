// Builders for the definitions in this directory. One definition yields both a TypeScript type and a JSON schema.

/** JSON Schema 2020-12, the dialect of OpenAPI 3.1. */
export type JsonSchema = Readonly<Record<string, unknown>>

/** The JSON schema of values of type `T`. */
export interface TypedSchema<T> {
  readonly json: JsonSchema
  /** A phantom field that makes `TypedSchema` invariant in `T`. It is never set. */
  readonly of?: (value: T) => T
}

export interface SchemaField<T> extends TypedSchema<T> {
  readonly absent?: 'optional' | 'undefined'
}

export interface OptionalField<T> extends TypedSchema<T> {
  readonly absent: 'optional'
}

type Shape = Readonly<Record<string, Omit<SchemaField<unknown>, 'of'>>>

/** The type that a schema describes. */
export type TypeOf<S> = S extends TypedSchema<infer T> ? T : never

type Merged<T> = { [K in keyof T]: T[K] }

type ObjectOf<S> = Merged<
  { readonly [K in keyof S as S[K] extends { absent: 'optional' } ? never : K]: TypeOf<S[K]> } & {
    readonly [K in keyof S as S[K] extends { absent: 'optional' } ? K : never]?: TypeOf<S[K]>
  }
>

/** A named interface makes the generated declarations refer to the shape `S`, which preserves the comments of its fields. */
export interface ObjectSchema<S> extends TypedSchema<ObjectOf<S>> {}

const plain = <T>(json: JsonSchema): TypedSchema<T> => ({ json })

export const text = plain<string>({ type: 'string' })
export const number = plain<number>({ type: 'number' })
export const flag = plain<boolean>({ type: 'boolean' })
export const time = plain<string>({ type: 'string', format: 'date-time' })

export function choice<const T extends string>(...values: readonly T[]): TypedSchema<T> {
  return plain({ type: 'string', enum: values })
}

export function list<T>(item: TypedSchema<T>): TypedSchema<readonly T[]> {
  return plain({ type: 'array', items: item.json })
}

/** An object with arbitrary keys and one value type. */
export function record<T>(value: TypedSchema<T>): TypedSchema<Readonly<Record<string, T>>> {
  return plain({ type: 'object', additionalProperties: value.json })
}

export function nullable<T>({ json }: TypedSchema<T>): TypedSchema<T | null> {
  const { type, enum: values } = json
  const isSimple = typeof type === 'string' && type !== 'object' && values === undefined
  return plain(isSimple ? { ...json, type: [type, 'null'] } : { anyOf: [json, { type: 'null' }] })
}

/** A field that may be absent. */
export function optional<T>(schema: TypedSchema<T>): OptionalField<T> {
  return { ...schema, absent: 'optional' }
}

/** A field that is absent in JSON, but present and undefined in TypeScript. */
export function orUndefined<T>({ json }: TypedSchema<T>): SchemaField<T | undefined> {
  return { json, absent: 'undefined' }
}

/** @param title the schema's name under `components` in the OpenAPI document */
export function object<S extends Shape>(shape: S, title?: string): ObjectSchema<S> {
  const fields = Object.entries(shape)
  return plain({
    ...(title === undefined ? {} : { title }),
    type: 'object',
    properties: Object.fromEntries(fields.map(([name, { json }]) => [name, json])),
    required: fields.flatMap(([name, { absent }]) => (absent === undefined ? [name] : [])),
  })
}
