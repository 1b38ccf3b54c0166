/** JSON Schema 2020-12, the dialect of OpenAPI 3.1. */
export type JsonSchema = Readonly<Record<string, unknown>>

/** A JSON schema tied to `T`. Adding or changing a field of `T` is a compile error until the schema matches. */
export interface TypedSchema<T> {
  readonly json: JsonSchema
  /** A phantom field that makes `TypedSchema` invariant in `T`. It is never set. */
  readonly of?: (value: T) => T
}

/** The schema of a field that may be absent. */
export class Optional<T> {
  readonly schema: TypedSchema<T>

  constructor(schema: TypedSchema<T>) {
    this.schema = schema
  }
}

type Field<T, K extends keyof T> =
  object extends Pick<T, K>
    ? Optional<Exclude<T[K], undefined>>
    : undefined extends T[K]
      ? Optional<Exclude<T[K], undefined>>
      : TypedSchema<T[K]>

export type Shape<T> = { readonly [K in keyof T]-?: Field<T, K> }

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

export function optional<T>(schema: TypedSchema<T>): Optional<T> {
  return new Optional(schema)
}

/** @param title the schema's name under `components` in the OpenAPI document */
export function object<T>(shape: Shape<T>, title?: string): TypedSchema<T> {
  const fields = Object.entries(shape) as [string, TypedSchema<unknown> | Optional<unknown>][]
  const properties = fields.map(([name, field]) => [
    name,
    field instanceof Optional ? field.schema.json : field.json,
  ])
  return plain({
    ...(title === undefined ? {} : { title }),
    type: 'object',
    properties: Object.fromEntries(properties),
    required: fields.flatMap(([name, field]) => (field instanceof Optional ? [] : [name])),
  })
}
