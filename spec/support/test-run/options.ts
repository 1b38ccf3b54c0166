import { Command, Option } from 'commander'
import { parseShard, type Shard } from './resume.ts'
import type { NameFilter } from './run-file.ts'

export interface RunnerOptions extends NameFilter {
  readonly words: readonly string[]
  readonly all?: true
  readonly rest?: true
  /** A Git revision. */
  readonly changed?: string
  readonly release?: boolean
  readonly resume?: true
  readonly shard?: Shard
  readonly list?: true
  readonly checks: boolean
  readonly install: boolean
}

/** Parses the arguments of this process. Exits after `--help` or a mistake. */
export function readOptions(): RunnerOptions {
  const command = new Command('npm test --')
    .description('Run the linter, the type check and the quick tier, which installs nothing')
    .argument('[word...]', 'run only the spec files whose path contains a word, including slow ones')
    .option('--all', 'run the quick and the gate tier')
    .option('--rest', 'run only the gate tier')
    .option(
      '--release',
      'run only the checks before a release: its artifacts, other platforms, older versions and further repetitions',
    )
    .addOption(
      new Option('--changed [revision]', 'run the tests affected by changes since a revision').preset('HEAD'),
    )
    .option('--only <text>', 'run only the tests with this text in their names')
    .option('--except <text>', 'skip the tests with this text in their names')
    .addOption(
      new Option('--resume', 'skip the files that have already passed on this commit').conflicts([
        'only',
        'except',
      ]),
    )
    .option('--shard <part>', 'run only one part of the selected files, such as 2/4', parseShard)
    .option('--list', 'print the selected files and their Debian packages, and run nothing')
    .option('--no-install', 'install and download nothing; skip tests whose programs are missing')
    .option('--no-checks', 'skip the linter and the type check')
    .showHelpAfterError('For the options, run npm test -- --help')
    .parse()
  return { ...command.opts<Omit<RunnerOptions, 'words'>>(), words: command.args }
}
