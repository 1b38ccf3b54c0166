/** `npm run soak`: tests that take too long for CI. Exits with 1 if a test failed or none ran. */
import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { skipLab } from '../integration/containerd-lab.ts'
import { soakContract, soakHistories } from '../mirror/access/histories/soak.ts'
import { faults, roles } from '../robustness/faults.ts'
import { histories, type Scenario, selectScenarios } from '../robustness/plan.ts'
import { soak } from '../robustness/soak.ts'
import { uplinkStates } from '../robustness/uplink.ts'
import { skipWithoutNamespaces } from './cluster/namespaces.ts'
import { projectDir } from './project.ts'
import { type RegistryKind, registryKinds } from './upstream-registry.ts'

const print = (line: string) => void process.stdout.write(`${line}\n`)

const numberMatching = (pattern: RegExp, expected: string) => (text: string) => {
  if (!pattern.test(text)) throw new InvalidArgumentError(`Use ${expected}.`)
  return Number(text)
}

function parseScenarios(text: string): readonly Scenario[] {
  try {
    return selectScenarios(text.split(','))
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message)
  }
}

const command = new Command('npm run soak --')
  .description(
    'Inject random faults into pulls. Fail if a pull fails, is 10 s late or uses the registry needlessly.',
  )
  .argument('[words...]', 'instead, run the files in spec/soak whose path contains a word ("soak" for all)')
  .option('--minutes <n>', 'duration (default: 20)', numberMatching(/^\d+(\.\d+)?$/, 'a number of minutes'))
  .option('--seed <n>', 'seed (default: random)', numberMatching(/^\d{1,9}$/, 'an integer of up to 9 digits'))
  .option(
    '--round <n>',
    'replay this round; with --minutes, start at it',
    numberMatching(/^[1-9]\d{0,5}$/, 'an integer from 1 to 999999'),
  )
  .option(
    '--faults <list>',
    'comma-separated FAULT, ROLE, UPLINK, HISTORY or several joined by colons (default: all)',
    parseScenarios,
  )
  .addOption(
    new Option('--registry <kind>', 'kind of registry (default: each for half of the time)').choices(
      registryKinds,
    ),
  )
  .addOption(
    new Option('--access [nodes]', 'instead, check random histories against the rules for private images')
      .choices(['real', 'simulated'])
      .preset('real'),
  )
  .option('--contract', 'with --access: compare the pulls with those of a node without Starling')
  .addHelpText(
    'after',
    `\nFaults: ${Object.keys(faults).join(', ')}\nRoles: ${roles.join(', ')}\nUplinks: ${uplinkStates.join(', ')}\n` +
      `Histories: ${histories.join(', ')}`,
  )
  .parse()

async function runFiles(words: readonly string[]): Promise<boolean> {
  const files = globSync('spec/soak/**/*.soak.ts', { cwd: projectDir })
    .filter((file) => words.some((word) => file.includes(word)))
    .sort()
  if (files.length === 0) command.error(`no file in spec/soak has ${words.join(' or ')} in its path`)
  let passed = true
  for (const file of files) {
    print(file)
    const child = spawn(process.execPath, ['--test', file], { cwd: projectDir, stdio: 'inherit' })
    const [code] = (await once(child, 'exit')) as [number | null]
    passed &&= code === 0
  }
  return passed
}

function runRobustness(): Promise<boolean> {
  const missing = skipLab || skipWithoutNamespaces()
  if (missing !== false) command.error(`the robustness suite cannot run: ${missing}`)
  const options = command.opts<{
    minutes?: number
    seed?: number
    round?: number
    faults?: Scenario[]
    registry?: RegistryKind
  }>()
  const { round, minutes = round === undefined ? 20 : 0, seed = randomInt(1e9) } = options
  const scenarios = options.faults ?? selectScenarios([])
  const kinds = options.registry === undefined ? registryKinds : [options.registry]
  return soak(
    { seed, firstRound: round ?? 1, durationMs: minutes * 60_000, scenarios, registryKinds: kinds },
    print,
  )
}

function runHistories(): Promise<boolean> {
  const { access, contract, minutes = 20, seed = randomInt(1e9) } = command.opts()
  const isSimulated = access === 'simulated'
  if (!isSimulated && skipLab !== false) command.error(`real histories cannot run: ${skipLab}`)
  const run = contract ? soakContract : soakHistories
  return run({ seed, durationMs: minutes * 60_000, isSimulated }, print)
}

const runSuite = command.opts().access === undefined ? runRobustness : runHistories
const passed = await (command.args.length > 0 ? runFiles(command.args) : runSuite())
process.exitCode = passed ? 0 : 1
