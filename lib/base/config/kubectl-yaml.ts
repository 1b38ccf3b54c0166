// The syntax that kubectl accepts, although YAML 1.2 forbids it. Ordinary manifests use it, for example for a quoted JSON value
// whose last line is indented like its key.

import { CST, Lexer, type YAMLError } from 'yaml'

type YamlStep = () => Generator<string, unknown>

/** The private members of the lexer that this module uses. The package has no option for them, and its version is pinned. */
interface LexerInternals {
  /** The minimum indentation of the next line. */
  indentNext: number
  /** The number of open brackets. */
  readonly flowLevel: number
  parseFlowCollection: YamlStep
  parseQuotedScalar: YamlStep
}

/** Yields the lexemes of a manifest, at their original offsets. Indentation has no meaning between brackets or quotes. */
export function* lexManifest(text: string): Generator<string> {
  const lexer = new Lexer()
  const internals = lexer as unknown as LexerInternals
  for (const name of ['parseFlowCollection', 'parseQuotedScalar'] as const) {
    const step = internals[name].bind(lexer)
    internals[name] = function* () {
      const { indentNext } = internals
      internals.indentNext = 0
      const state = yield* step()
      internals.indentNext = indentNext
      return state
    }
  }
  let previous = ''
  for (const lexeme of lexer.lex(text.replace(/^---#.*/gm, ({ length }) => '---'.padEnd(length)))) {
    // The last item of `[cat, -]` is a text.
    if (lexeme === '-' && internals.flowLevel > 0 && previous !== CST.SCALAR) yield CST.SCALAR
    yield lexeme
    previous = lexeme
  }
}

/** Whether an error is only a comment without a space before it, or the escape sequence `\'`. */
export function isTolerated({ code, message, pos: [at] }: YAMLError, text: string): boolean {
  return code === 'BAD_DQ_ESCAPE'
    ? text.startsWith("\\'", at)
    : message.startsWith('Comments must be separated')
}
