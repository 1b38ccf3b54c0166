// Parses units and environment files as systemd does. Their syntax differs from a shell's, and from that of `util.parseEnv`.
// See systemd.syntax(7), and `EnvironmentFile=` in systemd.exec(5).

/** The values of a key in a unit's files. An empty value discards the earlier ones. */
export function valuesOf(files: readonly string[], key: string): string[] {
  const values = files.flatMap((text) => {
    const lines = text.split(/\r?\n/).filter((line) => !/^\s*[#;]/.test(line))
    const joined = lines.join('\n').replaceAll(/\\(.|$)/gs, (pair, next) => (next.trim() === '' ? ' ' : pair))
    return [...joined.matchAll(new RegExp(`^[ \\t]*${key}[ \\t]*=(.*)`, 'gm'))].map(([, value = '']) =>
      value.trim(),
    )
  })
  return values.slice(values.lastIndexOf('') + 1)
}

/** Splits a unit's value, and resolves its quotes and the escapes that a URL can need. */
export function wordsIn(value: string): string[] {
  const words = value.match(/(?:\\.|[^\s"'\\]|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')+/g) ?? []
  return words.map((word) =>
    word
      .replaceAll(/(\\.)|"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'/g, '$1$2$3')
      .replaceAll(/\\(?:x([\da-f]{2})|([0-7]{3})|(.))/gi, (_, hex, octal, other) =>
        other === undefined ? String.fromCharCode(Number(hex ? `0x${hex}` : `0o${octal}`)) : other,
      ),
  )
}

/** The variables of `Environment=`. Systemd ignores one with an unknown specifier, such as the `%2` in an encoded password. */
export const assignmentsIn = (value: string): string[][] =>
  wordsIn(value)
    .filter((word) => !/%\d/.test(word.replaceAll('%%', '')))
    .map((word) => word.replaceAll('%%', '%').split(/=(.*)/s, 2))

const quoted = /[ \t]*(?:'([^']*)'|"((?:\\.|[^"\\])*)")/gs
/** Quotes count only at the start of a value, and `#` only at the start of a line. */
const variable = new RegExp(
  String.raw`^[ \t]*(?<name>\w+)[ \t]*=(?<start>(?:${quoted.source})*)[ \t]*(?<rest>(?:\\.|[^\\\r\n])*)`,
  'gms',
)

/** The variables of an environment file. */
export const variablesIn = (text: string): string[][] =>
  [...text.matchAll(variable)].map(({ groups: { name = '', start = '', rest = '' } = {} }) => [
    name,
    start.replaceAll(quoted, (_, single, double) => single ?? double.replaceAll(/\\\n|\\(["\\`$])/g, '$1')) +
      rest.replaceAll(/\\\n|\\(.)|[ \t]+$/g, '$1'),
  ])
