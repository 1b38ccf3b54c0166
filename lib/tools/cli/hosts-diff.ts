import { withoutTls } from '../../adapters/hosts-toml/hosts-pem.ts'
import { redactHostsLines } from './hosts-text.ts'
import { diffLines } from './line-diff.ts'

/** Formats a hosts.toml change like `diff -u`, with full context and redacted credentials. */
export function hostsDiff(path: string, before: string | undefined, after: string | undefined): string {
  const [a, b] = [linesOf(before), linesOf(after)]
  const [old, fresh] = [redactHostsLines(a.join('\n')), redactHostsLines(b.join('\n'))]
  return [
    `--- ${before === undefined ? '/dev/null' : path}`,
    `+++ ${after === undefined ? '/dev/null' : path}`,
    ...diffLines(a, b).map(([sign, index]) => `${sign}${(sign === '+' ? fresh : old)[index]}`),
    '',
  ].join('\n')
}

function linesOf(text: string | undefined): string[] {
  const lines = withoutTls(text ?? '').split(/\r?\n/)
  return lines.at(-1) === '' ? lines.slice(0, -1) : lines
}
