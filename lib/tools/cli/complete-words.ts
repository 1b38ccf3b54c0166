import type { Argument, Command, Option } from 'commander'

/** Maps an argument's placeholder in the help, such as `<file>`, to the kind of value to complete. */
const kinds: Readonly<Record<string, 'files' | 'nodes' | 'images'>> = {
  file: 'files',
  path: 'files',
  dir: 'files',
  node: 'nodes',
  peer: 'nodes',
  reference: 'images',
  query: 'images',
}

export interface CompletionWord {
  readonly word: string
  readonly meaning?: string
}

export interface Completion {
  readonly candidates: readonly CompletionWord[]
  /** Whether the shell should complete file names. */
  readonly files: boolean
}

/** Looks up node or image names for the typed prefix. `options` holds the flags typed so far, by long name. */
export type LiveNames = (
  kind: 'nodes' | 'images',
  options: ReadonlyMap<string, string>,
  typed: string,
) => Promise<readonly string[]>

const nothing: Completion = { candidates: [], files: false }

/** Splits a line into unquoted shell words. The last word is the one being completed and may be empty. */
export function wordsOf(line: string): string[] {
  const words = ['']
  const parts = /\\(.)|"((?:[^"\\]|\\.)*)"?|'([^']*)'?|(\s+)|([^\s"'\\]+)/g
  for (const [, escaped, double, single, blank, plain] of line.matchAll(parts)) {
    if (blank !== undefined) words.push('')
    else words.push(`${words.pop()}${escaped ?? double?.replaceAll(/\\(.)/g, '$1') ?? single ?? plain ?? ''}`)
  }
  return words
}

/** Returns a command's options, including those inherited from its parent command. */
function optionsOf(command: Command): Option[] {
  const { parent } = command
  const inherited = parent === null || parent.parent === null ? [] : optionsOf(parent)
  return [...command.createHelp().visibleOptions(command), ...inherited]
}

/** Computes completions from the command definitions, so that new commands need no completion code. */
export async function completeLine(program: Command, line: string, live: LiveNames): Promise<Completion> {
  const [, ...words] = wordsOf(line)
  const current = words.pop()
  if (current === undefined) return nothing
  let command = program
  let position = 0
  let waiting: Option | undefined
  let onlyArguments = false
  const given = new Map<string, string>()
  for (const word of words) {
    if (waiting !== undefined && !(waiting.optional && word.startsWith('-'))) {
      given.set(waiting.long ?? '', word)
      waiting = undefined
    } else if (word.startsWith('-') && !onlyArguments) {
      onlyArguments = word === '--'
      const [flag = '', ...value] = word.split('=')
      const option = optionsOf(command).find(({ long, short }) => flag === long || flag === short)
      given.set(option?.long ?? flag, value.join('='))
      const takesValue = option !== undefined && (option.required || option.optional)
      waiting = takesValue && value.length === 0 ? option : undefined
    } else {
      const inner = position === 0 ? command.commands.find((one) => one.name() === word) : undefined
      if (inner === undefined) position += 1
      else command = inner
    }
  }

  const valuesOf = async (
    choices: readonly string[] | undefined,
    name: string,
    start: string,
    before = '',
  ): Promise<Completion> => {
    const kind = kinds[name]
    if (choices === undefined && kind === 'files') return { candidates: [], files: true }
    const found = choices ?? (kind === 'nodes' || kind === 'images' ? await live(kind, given, start) : [])
    const fitting = found.filter((word) => word.startsWith(start))
    return { candidates: fitting.map((word) => ({ word: `${before}${word}` })), files: false }
  }
  const ofOption = (option: Option, start: string, before = '') =>
    valuesOf(option.argChoices, /[<[]([\w-]+)/.exec(option.flags)?.[1] ?? '', start, before)

  if (waiting !== undefined && !(waiting.optional && current.startsWith('-')))
    return ofOption(waiting, current)
  if (current.startsWith('-') && !onlyArguments) {
    const [, flag, value] = /^(--[\w-]+)=(.*)$/s.exec(current) ?? []
    const options = optionsOf(command)
    if (flag !== undefined) {
      const option = options.find(({ long }) => long === flag)
      return option === undefined ? nothing : ofOption(option, value ?? '', `${flag}=`)
    }
    const offered = options.filter(({ long }) => long?.startsWith(current) === true && !given.has(long))
    const candidates = offered.map(({ long = '', description }) => ({ word: long, meaning: description }))
    return { candidates, files: false }
  }
  const inner = position === 0 ? command.createHelp().visibleCommands(command) : []
  const commands = inner
    .filter((one) => one.name().startsWith(current))
    .map((one) => ({ word: one.name(), meaning: one.summary() || one.description() }))
  const argument = argumentAt(command, position)
  const values =
    argument === undefined ? nothing : await valuesOf(argument.argChoices, argument.name(), current)
  return { candidates: [...commands, ...values.candidates], files: values.files }
}

function argumentAt({ registeredArguments }: Command, position: number): Argument | undefined {
  const last = registeredArguments.at(-1)
  return registeredArguments[position] ?? (last?.variadic === true ? last : undefined)
}
