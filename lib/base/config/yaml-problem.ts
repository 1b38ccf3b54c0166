import type { ErrorReason } from '../core/error-reason.ts'
import { oddCharacter } from '../system/lookalikes.ts'

/** A YAML syntax problem and its fix. */
export interface YamlProblem {
  readonly reason?: ErrorReason
  readonly message: string
  readonly hint: string
}

const problems: Readonly<Record<string, YamlProblem>> = {
  TAB_AS_INDENT: { message: 'the line is indented with a tab', hint: 'indent with spaces' },
  BAD_INDENT: {
    message: 'the indentation does not match the lines above',
    hint: 'indent keys of the same level equally, and end each key with a colon',
  },
  BLOCK_AS_IMPLICIT_KEY: {
    message: 'a mapping begins inside a value',
    hint: 'put a value that has a colon and a space in quotes',
  },
  MISSING_CHAR: {
    reason: 'unclosed',
    message: 'a quote, bracket or colon is missing',
    hint: 'check this line and the lines above',
  },
  BAD_DQ_ESCAPE: {
    message: 'unknown escape sequence in double quotes',
    hint: "use 'single quotes' for literal backslashes",
  },
  BAD_SCALAR_START: {
    message: 'a value starts with a character that YAML reserves',
    hint: 'put the value in quotes',
  },
  BAD_ALIAS: {
    message: 'an alias (*name) has no usable name',
    hint: 'put a value that starts with * in quotes',
  },
  MULTILINE_IMPLICIT_KEY: {
    message: 'a key spans several lines',
    hint: 'end the key with a colon on its own line',
  },
  KEY_OVER_1024_CHARS: { message: 'a key is longer than 1024 characters', hint: 'is it the right file?' },
  UNEXPECTED_TOKEN: {
    message: 'unexpected text',
    hint: 'look for a stray comma, bracket or quote',
  },
}

/** The problem of an unquoted `*`. */
export const starProblem: YamlProblem = {
  message: '* is not quoted',
  hint: 'write "*": in quotes, a bare * begins an alias in YAML',
}

/** Describes a parser error without the parser's message, which quotes the file and could expose a password. */
export function describeYamlProblem(code: string, message: string): YamlProblem {
  // The parser reports an unclosed bracket at the end of the file as an indentation error.
  const isOpen = code === 'BAD_INDENT' && /end with a [\]}]/.test(message)
  return (
    problems[isOpen ? 'MISSING_CHAR' : code] ?? {
      message: `not valid YAML (${code.toLowerCase().replaceAll('_', ' ')})`,
      hint: 'correct the syntax',
    }
  )
}

/** The offset of an unquoted `*` key, a common mistake in registries.yaml. */
function unquotedStarAt(text: string): number | undefined {
  const match = /^([ \t]*|[^#\n'"]*[{,][ \t]*)\*[ \t]*(?::|$)/m.exec(text)
  return match === null ? undefined : match.index + (match[1]?.length ?? 0)
}

/** Detects foreign content, such as a Markdown fence or a merge conflict. */
export function misreadText(text: string): (YamlProblem & { readonly at: number }) | undefined {
  const fence = /^[ \t]*(?:```|~~~)/m.exec(text)
  if (fence !== null) {
    const message = 'a Markdown code fence (```) surrounds the YAML'
    return { at: fence.index, reason: 'code-fence', message, hint: 'remove its two lines' }
  }
  const conflict = /^(?:<{7}|={7}|>{7})(?: |$)/m.exec(text)
  if (conflict !== null) {
    const message = 'a Git merge conflict was left in the file'
    return {
      at: conflict.index,
      reason: 'merge-conflict',
      message,
      hint: 'keep one side and remove the markers',
    }
  }
  const star = unquotedStarAt(text)
  if (star !== undefined) return { at: star, ...starProblem }
  let at = 0
  for (const line of text.split('\n')) {
    const odd = oddCharacter(line.replace(/(?:^|[ \t])#.*$/, ''))
    if (odd !== undefined) return { ...odd, at: at + odd.at }
    at += line.length + 1
  }
  return undefined
}
