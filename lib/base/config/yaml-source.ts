import { Composer, type Document, isScalar, LineCounter, type Node, Parser } from 'yaml'
import { type ErrorCode, StarlingError, StarlingErrors } from '../core/errors.ts'
import { decodeText } from '../system/decode-text.ts'
import { describeYamlProblem, misreadText, type YamlProblem } from './yaml-problem.ts'
import { YamlReader } from './yaml-reader.ts'

const maxReported = 20
const maxDocuments = 100

export interface YamlPlace {
  readonly line: number
  readonly column: number
}

/** A parsed YAML file with the position of each value. */
export interface YamlSource {
  /** Objects have no prototype; undefined if the file is empty or holds only comments. */
  readonly value: unknown
  /** Place of the value, or the key, at a JSON pointer (RFC 6901). */
  placeOf(pointer: string, part: 'key' | 'value'): YamlPlace | undefined
  /** The source text of a number or boolean, such as `012345`. */
  typedAt(pointer: string): string | undefined
}

/** Orders errors by place, drops repetitions and keeps the first twenty; throws nothing for an empty list. */
export function throwAll(errors: readonly StarlingError[]): void {
  const seen = new Set<string>()
  const sorted = byPlace(errors).filter((error) => !seen.has(error.format()) && seen.add(error.format()))
  const [first, ...more] = sorted.slice(0, maxReported)
  if (first === undefined) return
  if (more.length === 0) throw first
  if (sorted.length > maxReported) {
    const rest = sorted.length - maxReported
    more.push(
      new StarlingError(first.code, `${rest} more ${rest === 1 ? 'error' : 'errors'} not shown`, {
        position: first.position === undefined ? undefined : { file: first.position.file },
      }),
    )
  }
  throw new StarlingErrors([first, ...more])
}

export function byPlace(errors: readonly StarlingError[]): StarlingError[] {
  return errors.toSorted(
    (a, b) =>
      (a.position?.line ?? 0) - (b.position?.line ?? 0) ||
      (a.position?.column ?? 0) - (b.position?.column ?? 0),
  )
}

/**
 * Parses a single YAML 1.2 document within limits on size, depth and values, and applies merge keys.
 * @param warn receives problems that affect only one entry; without it, they are errors
 * @throws StarlingError, StarlingErrors with `code`
 */
export function readYaml(
  content: string | Uint8Array,
  file: string,
  code: ErrorCode,
  warn?: (warning: StarlingError) => void,
): YamlSource {
  const text = decodeText(content, file, code)
  const lines = new LineCounter()
  const placeAt = (at: number): YamlPlace => {
    const { line, col } = lines.linePos(Math.min(at, text.length))
    return { line: Math.max(1, line), column: Math.max(1, col) }
  }
  const errorAt = (at: number, { reason, message, hint }: YamlProblem) =>
    new StarlingError(code, message, { reason, hint, position: { file, ...placeAt(at) } })
  let documents: Document.Parsed[]
  try {
    documents = parseDocuments(text, lines)
  } catch {
    throw new StarlingError(code, 'the file is nested too deeply', {
      reason: 'too-deep',
      hint: 'is it the right file?',
      position: { file },
    })
  }
  const [document, second] = documents
  const [problem] = document?.errors ?? []
  if (problem !== undefined) {
    const cause = misreadText(text)
    if (cause !== undefined) throw errorAt(cause.at, cause)
    // Errors after the first syntax error are mostly caused by it.
    throw errorAt(problem.pos[0], { reason: 'syntax', ...describeYamlProblem(problem.code, problem.message) })
  }
  if (second !== undefined) {
    const found = { reason: 'second-document', message: 'a second YAML document begins' } as const
    const hint = 'remove the line with --- or use two files'
    if (warn === undefined) throw errorAt(second.range[0], { ...found, hint })
    warn(errorAt(second.range[0], { ...found, hint: `${hint}: only the first is read` }))
  }
  const root = (document?.contents ?? null) as Node | null
  const reader = root === null ? undefined : new YamlReader(text, root)
  const value = reader?.read(root, '', 0, 0)
  const errors: StarlingError[] = []
  for (const { at, isLocal, instead, ...found } of reader?.problems ?? []) {
    if (isLocal && warn !== undefined)
      warn(errorAt(at, instead === undefined ? found : { ...found, hint: `${found.hint}: ${instead}` }))
    else errors.push(errorAt(at, found))
  }
  throwAll(errors)
  return {
    value,
    placeOf(pointer, part) {
      const place = reader?.places.get(pointer)
      if (place === undefined) return undefined
      return placeAt(part === 'key' ? (place.key ?? place.value) : place.value)
    },
    typedAt: (pointer) => reader?.typed.get(pointer),
  }
}

/** The first documents that hold something or are malformed, at most two: a line `---` at the end begins an empty one. */
function parseDocuments(text: string, lines: LineCounter): Document.Parsed[] {
  const found: Document.Parsed[] = []
  let count = 0
  // Our reader detects duplicate keys, because the library's check takes quadratic time.
  const composer = new Composer({ prettyErrors: false, uniqueKeys: false })
  for (const document of composer.compose(new Parser(lines.addNewLine).parse(text), true, text.length)) {
    count += 1
    if (document.errors.length > 0 || !isEmpty(document.contents)) found.push(document)
    if (found.length === 2 || count === maxDocuments) break
  }
  return found
}

function isEmpty(root: unknown): boolean {
  return root === null || (isScalar(root) && root.value === null)
}
