/** An invisible or confusable character, typically pasted from a word processor or a web page. */
interface Lookalike {
  readonly pattern: RegExp
  readonly name: string
  readonly hint: string
  /** When the character takes the place of YAML syntax, which also breaks parsing of the surrounding text. */
  readonly replacesSyntax: 'always' | 'at the start' | 'never'
}

const space = { hint: 'replace it with an ordinary space', replacesSyntax: 'at the start' } as const
const invisible = { hint: 'retype the word to remove it', replacesSyntax: 'never' } as const
const lookalikes: readonly Lookalike[] = [
  { pattern: /\u00a0/, name: 'a no-break space', ...space },
  { pattern: /[\u1680\u2000-\u200a\u202f\u205f\u3000]/, name: 'an unusual space', ...space },
  { pattern: /[\u200b\u2060]/, name: 'a zero-width space', ...invisible },
  { pattern: /\ufeff/, name: 'a byte order mark', ...invisible },
  { pattern: /\u00ad/, name: 'a soft hyphen', ...invisible },
  {
    pattern: /[\u200e\u200f\u202a-\u202e\u2066-\u2069]/,
    name: 'an invisible text direction mark',
    ...invisible,
  },
]
/** Characters that are mistakes only in unquoted values. */
const plainLookalikes: readonly Lookalike[] = [
  {
    pattern: /(?<=^|[\s[{,])[\u2018-\u201f\u00ab]/,
    name: 'a typographic quote',
    hint: 'replace it with an ordinary "',
    replacesSyntax: 'never',
  },
  {
    pattern: /(?<!\S)[\u2013\u2014\u2022](?=\s)/,
    name: 'a long dash or bullet',
    hint: 'start list items with -',
    replacesSyntax: 'always',
  },
  {
    pattern: /\uff1a/,
    name: 'a full-width colon',
    hint: 'replace it with an ordinary :',
    replacesSyntax: 'always',
  },
]

export interface OddCharacter {
  /** Offset of the character in the input. */
  readonly at: number
  readonly reason: 'lookalike'
  readonly message: string
  readonly hint: string
  /** Whether the character affects only this YAML value and not the surrounding structure. */
  readonly isLocal: boolean
}

/**
 * Finds an invisible or confusable character in the source text of a value.
 * @param isPlain whether the value is unquoted, in which case typographic punctuation was probably meant as syntax
 */
export function oddCharacter(typed: string, isPlain = false): OddCharacter | undefined {
  for (const { pattern, name, hint, replacesSyntax } of isPlain
    ? [...lookalikes, ...plainLookalikes]
    : lookalikes) {
    const match = pattern.exec(typed)
    if (match === null) continue
    const atStart = /(?:^|[:-])$/.test(typed.slice(0, match.index))
    const point = match[0].charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
    return {
      at: match.index,
      reason: 'lookalike',
      message: `found ${name} (U+${point})`,
      hint,
      isLocal: !isPlain || replacesSyntax === 'never' || (replacesSyntax === 'at the start' && !atStart),
    }
  }
  return undefined
}

/** Replaces invisible and confusable characters in a double-quoted string with Unicode escapes. */
export function escapeLookalikes(quoted: string): string {
  const any = new RegExp(lookalikes.map(({ pattern }) => pattern.source).join('|'), 'g')
  return quoted.replace(any, (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
