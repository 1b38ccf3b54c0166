import { setFlagsFromString } from 'node:v8'
import { maxPatternLength, patternProblem } from './safe-pattern.ts'

/** Limits the size of the automaton, and with it the cost per character. */
const maxExpandedLength = 8_192
/** One escape, character class or character, with its counted repetition if it has one. */
const token =
  /(\\(?:x[\da-fA-F]{2}|u[\da-fA-F]{4}|c[a-zA-Z]|0[0-7]{0,2}|.)|\[(?:\\.|[^\]\\])*\]|.)(?:\{(\d+)(?:,(\d*))?\}\??)?/gs
const tooLarge = 'a repetition count is too large; use * or + instead'
const linearFlag = 'l'

/**
 * Compiles an `excludeReferences` pattern for use with `test`. Patterns that could backtrack badly run on V8's linear-time engine,
 * which has the same syntax and semantics as the default engine and needs no library.
 * @throws Error with the reason if the pattern is not supported
 */
export function compileReferencePattern(pattern: string): RegExp {
  const problem = patternProblem(pattern)
  if (problem === undefined) return new RegExp(pattern)
  if (pattern === '' || pattern.length > maxPatternLength) throw new Error(problem)
  compile(pattern, '', 'it is not a valid regular expression')
  for (const { 1: atom = '', index } of pattern.matchAll(token)) {
    if (/^\\[1-9k]/.test(atom)) throw new Error('back-references are not allowed')
    if (/^\(\?[^:]/.test(pattern.slice(index)))
      throw new Error('look-around and named groups are not allowed')
  }
  const expanded = pattern.replace(token, expandCount)
  if (expanded.length > maxExpandedLength) throw new Error(tooLarge)
  // This only makes the flag available. Other regular expressions are unaffected. It is independent of memory tuning,
  // because without it a valid configuration would be rejected.
  setFlagsFromString('--enable-experimental-regexp-engine')
  compile('', linearFlag, `this version of Node.js has no linear-time engine, and without it ${problem}`)
  return compile(expanded, linearFlag, tooLarge)
}

/** Returns why a pattern is not supported, or undefined if it is. */
export function referencePatternProblem(pattern: string): string | undefined {
  try {
    compileReferencePattern(pattern)
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

function compile(source: string, flags: string, problem: string): RegExp {
  try {
    return new RegExp(source, flags)
  } catch (cause) {
    throw new Error(problem, { cause })
  }
}

/** Rewrites `a{2,3}` as `aaa?`. The linear engine counts only to 16, and `[0-9a-f]{40}` is a common tag pattern. */
function expandCount(text: string, atom: string, min?: string, max = min): string {
  if (min === undefined || atom === ')') return text
  if (Number(max || min) > maxExpandedLength) throw new Error(tooLarge)
  const optional = max === '' ? `${atom}*` : `${atom}?`.repeat(Number(max) - Number(min))
  return `(?:${atom.repeat(Number(min))}${optional})`
}
