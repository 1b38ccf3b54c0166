// The plugin reads only its own options and kubectl's. The other words reach a pod unchanged, because its version may differ.

import { StarlingError } from '../../../base/core/errors.ts'

/** An `optional` value is empty if it is omitted. */
type OptionKind = 'flag' | 'value' | 'optional'
export type OptionKinds = Readonly<Record<string, OptionKind>>

export interface TakenOptions {
  readonly options: readonly { readonly name: string; readonly value: string | undefined }[]
  readonly rest: readonly string[]
  /** The values of an option, by its names. */
  valuesOf(...names: readonly string[]): string[]
}

/**
 * Separates the options in `kinds` from the other words. An empty value is an error, because it usually comes from an unset variable.
 * @param command names the help in an error; by default, the first other word
 * @param isKept whether a word stays among the others, whatever its name
 * @throws StarlingError USAGE
 */
export function takeOptions(
  words: readonly string[],
  kinds: OptionKinds,
  command?: string,
  isKept: (word: string, rest: readonly string[]) => boolean = () => false,
): TakenOptions {
  const options: { name: string; value: string | undefined }[] = []
  const rest: string[] = []
  const queue = [...words]
  for (let word = queue.shift(); word !== undefined; word = queue.shift()) {
    if (word === '--') rest.push(word, ...queue.splice(0))
    else {
      const [, name = '', joined] = /^(--[^=]+|-\w)(?:=?((?<==).*|.+))?$/s.exec(word) ?? []
      const kind = isKept(word, rest) ? undefined : kinds[name]
      if (kind === undefined) rest.push(word)
      else if (kind === 'flag') options.push({ name, value: joined })
      else {
        const value = joined ?? (/^-./.test(queue[0] ?? '') ? undefined : queue.shift()) ?? ''
        if (value === '' && kind === 'value') throw missingValue(name, command ?? rest[0])
        options.push({ name, value })
      }
    }
  }
  const valuesOf = (...names: readonly string[]) =>
    options.flatMap(({ name, value = '' }) => (names.includes(name) ? value : []))
  return { options, rest, valuesOf }
}

function missingValue(option: string, command: string | undefined): StarlingError {
  const hint = `see kubectl starling ${command === undefined ? '' : `${command} `}--help`
  return new StarlingError('USAGE', `${option} needs a value`, { hint })
}

const ofKind = (kind: OptionKind, names: string): OptionKinds =>
  Object.fromEntries(names.split(/\s+/).map((name) => [name, kind]))

/** The list that `kubectl options` prints. */
const kubectlKinds = {
  ...ofKind(
    'value',
    `--context --kubeconfig --kuberc --cluster --user -s --server --tls-server-name --as --as-group --as-uid --as-user-extra
    --token --username --password --certificate-authority --client-certificate --client-key --request-timeout --cache-dir
    -v --v --vmodule --log-flush-frequency --profile --profile-output`,
  ),
  ...ofKind(
    'flag',
    '--insecure-skip-tls-verify --disable-compression --match-server-version --warnings-as-errors',
  ),
}
const commonKinds = {
  ...kubectlKinds,
  ...ofKind('value', '-n --namespace --node'),
  ...ofKind('flag', '-h --help'),
}

export interface CommandLine {
  readonly command: string | undefined
  /** The command's arguments and own options. */
  readonly words: readonly string[]
  readonly namespace: string
  /** The values of `--node`. */
  readonly nodes: readonly string[]
  /** Each is joined with its value by `=`. */
  readonly kubectlOptions: readonly string[]
  readonly wantsHelp: boolean
}

/** @throws StarlingError USAGE */
export function readCommandLine(argv: readonly string[]): CommandLine {
  // Kubectl has a --cluster too, which takes a value.
  const isOfStatus = (word: string, [first]: readonly string[]) => word === '--cluster' && first === 'status'
  const { options, rest, valuesOf } = takeOptions(argv, commonKinds, undefined, isOfStatus)
  const [command, ...words] = rest[0] === 'help' ? rest.slice(1) : rest
  return {
    command,
    words,
    namespace: valuesOf('-n', '--namespace').at(-1) ?? 'starling',
    nodes: valuesOf('--node'),
    kubectlOptions: options
      .filter(({ name }) => name in kubectlKinds)
      .map(({ name, value }) => (value === undefined ? name : `${name}=${value}`)),
    wantsHelp: rest[0] === 'help' || valuesOf('-h', '--help').length > 0,
  }
}
