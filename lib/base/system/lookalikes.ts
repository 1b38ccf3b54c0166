/**
 * The characters that arrive with text from a word processor or a web page: invisible ones, unusual spaces, the full-width colon, and a
 * typographic quote, dash or bullet at the start of a word.
 */
const lookalike = /(?! )[\p{Cf}\p{Zs}：]|(?<![^\s[{,])[\p{Pi}\p{Pf}‚„–—•]/gu

const hexOf = (character: string) => (character.codePointAt(0) ?? 0).toString(16).toUpperCase()

/** Finds the first such character. `at` is its offset, and the message quotes nothing else of the text. */
export function oddCharacter(text: string) {
  const [match] = text.matchAll(lookalike)
  if (match === undefined) return undefined
  return {
    at: match.index,
    reason: 'lookalike',
    message: `found an invisible or typographic character (U+${hexOf(match[0]).padStart(4, '0')})`,
    hint: 'delete it, or replace it with a plain ASCII space, quote, colon or dash',
  } as const
}

/** Replaces such characters in double-quoted YAML with escape sequences. */
export function escapeLookalikes(quoted: string): string {
  return quoted.replace(lookalike, (found) => `\\U${hexOf(found).padStart(8, '0')}`)
}
