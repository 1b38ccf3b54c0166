import { withoutTls } from '../../adapters/hosts-toml/hosts-pem.ts'

/** Keys whose values are safe to show. Other values and multi-line values are redacted. */
const safeKeys = /^(?:server|capabilities|ca|client|skip_verify|override_path|dial_timeout)$/
const ownComment = /^# (?:Written by starling|sha256:|Here before: )/
const text = `"(?!"")(?:[^"\\\\]|\\\\.)*"|'(?!'')[^']*'`
/** Matches only known table headers, because other bracketed text may belong to a multi-line array. */
const tableLine = new RegExp(
  `^(\\s*\\[\\s*((?:host|header|rewrite)\\b(?:\\s*\\.\\s*(?:[\\w-]+|${text}))*)\\s*\\])\\s*(?:#.*)?$`,
)
const pairLine = new RegExp(`^(\\s*)([\\w.-]+|${text})\\s*=\\s*`)
const wholeValue = new RegExp(`^(?:${text}|[\\w.+-]+|\\[(?:[\\s,[\\]]|${text})*\\])(?=\\s*(?:#.*)?$)`)

/**
 * Returns the lines of a hosts.toml with everything redacted that is not known to be safe. Credentials can
 * appear under any header name, in any TOML syntax, and in comments.
 */
export function redactHostsLines(toml: string): string[] {
  let table = ''
  return withoutTls(toml)
    .split('\n')
    .map((line) => {
      const trimmed = line.trim()
      if (trimmed === '' || ownComment.test(line)) return trimmed
      if (trimmed.startsWith('#')) return '# …'
      const [, head, path] = tableLine.exec(line) ?? []
      if (head !== undefined && path !== undefined) {
        table = path
        return redactUrls(head)
      }
      const [start = '', indent = '', key = ''] = pairLine.exec(line) ?? []
      if (start === '') return '…'
      const [value] = wholeValue.exec(line.slice(start.length)) ?? []
      const isShown = !/\bheader\b/.test(table) && (/\brewrite$/.test(table) || safeKeys.test(key))
      return redactUrls(`${indent}${key} = ${isShown && value !== undefined ? value : '…'}`)
    })
}

/** Redacts the user info and query of URLs, which may contain credentials. */
function redactUrls(line: string): string {
  return line.replaceAll(/:\/\/[^"']*@/g, '://…@').replaceAll(/(:\/\/[^"'?]*\?)[^"']+/g, '$1…')
}
