import { Argument, type Command } from 'commander'
import type { CompletionWord, LiveNames } from '../complete-words.ts'
import { type CliContext, examples } from '../context.ts'
import { findNode } from '../find-node.ts'
import { printable } from '../output.ts'

/** Keeps the shell responsive when the node is slow or stalled. */
const requestTimeoutMs = 500
const maxNames = 1000
const maxMeaningLength = 70

/**
 * Each script passes the line up to the cursor to `starling complete`, which prints one
 * `word<TAB>description` line per candidate. The special line `:files` requests file name completion.
 */
const scripts = {
  bash: `_starling() {
  local line=\${COMP_LINE:0:COMP_POINT} word meaning
  local typed=\${line##*[[:space:]]}
  # Bash keeps the text up to the last of these characters and replaces only the rest.
  local kept=\${typed%"\${typed##*[:=@]}"}
  COMPREPLY=()
  while IFS=$'\\t' read -r word meaning; do
    if [[ $word == :files ]]; then
      compopt -o default
    else
      COMPREPLY+=("\${word#"$kept"}")
    fi
  done < <("$1" complete "$line" 2>/dev/null)
}
complete -F _starling starling
`,
  zsh: `#compdef starling
_starling() {
  local word meaning files
  local -a found
  while IFS=$'\\t' read -r word meaning; do
    if [[ $word == :files ]]; then
      files=yes
    else
      found+=("\${word//:/\\\\:}:$meaning")
    fi
  done < <("$words[1]" complete "\${(j: :)words[1,CURRENT-1]} $PREFIX" 2>/dev/null)
  (( $#found )) && _describe starling found
  [[ -n $files ]] && _files
}
if [[ $funcstack[1] == _starling ]]; then
  _starling "$@"
else
  compdef _starling starling
fi
`,
  fish: `function __starling_complete
    for line in (starling complete (commandline --current-process --cut-at-cursor | string collect) 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path (commandline --current-token --cut-at-cursor)
        else
            echo $line
        end
    end
end
complete --command starling --no-files --arguments '(__starling_complete)'
`,
} as const

/** Adds `starling completion` and the hidden `complete` command that its scripts call. */
export function addCompletionCommands(program: Command, context: CliContext): void {
  program
    .command('completion')
    .description('Print a shell script that completes commands, options, node names and image names.')
    .addArgument(new Argument('<shell>', 'target shell').choices(Object.keys(scripts)))
    .addHelpText(
      'after',
      examples(
        ['starling completion bash > /etc/bash_completion.d/starling', 'Install for all Bash users'],
        ['source <(starling completion zsh)', 'Load in ~/.zshrc, after compinit'],
        ['starling completion fish > ~/.config/fish/completions/starling.fish', 'Install for fish'],
      ),
    )
    .action((shell: keyof typeof scripts) => context.write(scripts[shell]))

  program
    .command('complete', { hidden: true })
    .description(
      'Print completions for a partial command line. The shell completion scripts call this command.',
    )
    .argument('<line>', 'the command line up to the cursor')
    .addHelpText('after', examples(["starling complete 'starling sta'", 'Complete a command name']))
    .action(async (line: string) => {
      const { completeLine } = await import('../complete-words.ts')
      const { candidates, files } = await completeLine(program, line, liveNames)
      context.write(candidates.slice(0, maxNames).map(candidateLine).join(''))
      if (files) context.write(':files\n')
    })
}

function candidateLine({ word, meaning = '' }: CompletionWord): string {
  const [first = ''] = meaning.split(/[:;.] | \(/)
  const short = first.length > maxMeaningLength ? `${first.slice(0, maxMeaningLength - 1)}…` : first
  return `${printable(word)}${short === '' ? '' : `\t${printable(short)}`}\n`
}

/** Queries the node selected by `--socket` or `--config`. Returns no names on an error or timeout. */
const liveNames: LiveNames = async (kind, options, search) => {
  try {
    const chosen = { socket: options.get('--socket'), config: options.get('--config') }
    const node = await findNode(chosen, requestTimeoutMs)
    const query = { limit: maxNames, search }
    if (kind === 'images') return (await node.listImages(query)).items.map(({ reference }) => reference)
    return [...new Set((await node.listPeers(query)).items.map(({ name }) => name))]
  } catch {
    return []
  }
}
