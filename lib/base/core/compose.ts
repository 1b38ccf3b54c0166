// The composition root builds its objects with these functions instead of spreads. In a spread, a duplicate key
// silently wins, and the compiler accepts the omission of an optional hook.

/** The keys that both types may have. A key can be a pattern, such as `keep-${string}`. */
type CommonKeys<A, B> = Extract<keyof A, keyof B> | Extract<keyof B, keyof A>

type Merged<Parts> = Parts extends readonly [infer First, ...infer Rest] ? First & Merged<Rest> : unknown

type DuplicateKeys<Parts> = Parts extends readonly [infer First, ...infer Rest]
  ? CommonKeys<First, Merged<Rest>> | DuplicateKeys<Rest>
  : never

/** No argument has this type, so the compiler's message names the duplicate keys. */
type Distinct<Parts> = [DuplicateKeys<Parts>] extends [never]
  ? unknown
  : { readonly duplicateKeys: DuplicateKeys<Parts> }

/** Returns one object with the properties of all parts. A key that two parts have is a type error. */
export function merge<Parts extends readonly object[]>(...parts: Parts & Distinct<Parts>): Merged<Parts> {
  return Object.assign({}, ...parts)
}

/** Every key is required. An optional one accepts `undefined`. */
type Explicit<Options> = { [Key in keyof Required<Options>]: Options[Key] }

type Remaining<Options, Shared> = Explicit<Omit<Options, keyof Shared>> & { [Key in keyof Shared]?: never }

/**
 * Builds the options of a part, in a place that gives their type, such as an argument. It is a type error to omit a
 * key, even an optional one, or to repeat a key of `shared`.
 * @param shared values that several parts receive, which may include some that this part does not use
 * @param own all other options. `undefined` selects the default of an optional one.
 */
export function complete<Options>(own: NoInfer<Explicit<Options>>): Options
export function complete<Options, Shared extends object>(
  shared: Shared & NoInfer<Pick<Options, keyof Shared & keyof Options>>,
  own: NoInfer<Remaining<Options, Shared>>,
): Options
export function complete(...parts: readonly object[]): object {
  return Object.fromEntries(parts.flatMap(Object.entries).filter(([, value]) => value !== undefined))
}
