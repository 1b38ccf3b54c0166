import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import { createOpsClient } from '../../../adapters/ops-client/client.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { FileState } from '../../host-installer/machine.ts'
import type { InstallRole, PlannedFile } from '../../host-installer/plan.ts'
import { configureContainerd } from '../containerd-settings.ts'
import { type CliContext, examples } from '../context.ts'
import { checkUpgrade } from '../host-upgrade.ts'
import { plannedConfig } from '../planned-config.ts'
import { restartContainerd, restartContainerdOption } from '../restart-containerd.ts'

interface Options {
  readonly server?: string
  readonly tokenFile?: string
  readonly dryRun?: boolean
  readonly restartContainerd?: boolean
}

const readyWithinMs = 90_000
const pollMs = 500

/** `starling install server|agent` */
export function addInstallCommand(program: Command, context: CliContext): void {
  const install = program
    .command('install')
    .helpCommand(false)
    .description(
      'Write the node configuration, install the systemd service and configure containerd. Requires root. Run "starling uninstall" to undo the changes.',
    )
    .addHelpText(
      'after',
      examples(
        ['starling install server', 'Set up the first host and print the join command'],
        ['starling install agent --server https://192.0.2.1:9345 --token-file token', 'Join another host'],
        ['starling install server --dry-run', 'Preview the changes'],
      ),
    )
  const common = (command: Command) =>
    command.option('--dry-run', 'show the changes without applying them').addOption(restartContainerdOption())
  common(install.command('server'))
    .summary('Install the first server of a new cluster')
    .description(
      'Install the first server of a new cluster. The server stores the cluster keys and issues certificates to joining nodes.',
    )
    .addHelpText('after', examples(['starling install server', 'Install and print the join command']))
    .action((options: Options) => run(context, { role: 'server' }, options))
  common(install.command('agent'))
    .summary('Install an agent and join a cluster')
    .description('Install an agent on this host and join an existing cluster.')
    .requiredOption('--server <url>', 'server URL, such as https://192.0.2.1:9345')
    .requiredOption('--token-file <file>', 'file containing the join token, or - for standard input')
    .addHelpText(
      'after',
      examples([
        'starling install agent --server https://192.0.2.1:9345 --token-file token',
        'Join with a token copied from the server',
      ]),
    )
    .action(async (options: Options) => {
      await checkServer(options.server ?? '')
      const { parseJoinToken } = await import('../../../cluster/trust/join-token.ts')
      const text = (await readToken(options.tokenFile ?? '-')).trim()
      parseJoinToken(text)
      await run(context, { role: 'agent', join: { server: options.server ?? '', token: text } }, options)
    })
}

/** Validates `--server` before any file is written. @throws StarlingError USAGE */
async function checkServer(url: string): Promise<void> {
  const { textFormats } = await import('../../../base/config/formats.ts')
  const { noun, problem } = textFormats['starling-server-url']
  const found = problem(url)
  if (found === undefined) return
  throw new StarlingError('USAGE', `--server must be ${noun}`, { hint: found || undefined })
}

async function readToken(file: string): Promise<string> {
  const { readFile } = await import('node:fs/promises')
  const { text } = await import('node:stream/consumers')
  try {
    return file === '-' ? await text(process.stdin) : await readFile(file, 'utf8')
  } catch (cause) {
    throw new StarlingError('TOKEN_INVALID', 'cannot read the token file', {
      hint: 'copy it from the server',
      position: { file },
      cause,
    })
  }
}

async function run(context: CliContext, role: InstallRole, options: Options): Promise<void> {
  const { configFile, planFiles, planProxy, planUnit, proxyFile } = await import(
    '../../host-installer/plan.ts'
  )
  const { readContainerdEnvironment } = await import('../../host-installer/containerd-environment.ts')
  const { version } = await import('../../../base/system/version.ts')
  const machine = await import('../../host-installer/machine.ts')
  const { dataDir, createRecordedDirectory, readRecord, writeRecorded } = await import(
    '../../host-installer/record.ts'
  )
  const { readConfig } = await import('../../../base/config/config-files.ts')
  const { keepUsedText } = await import('../../../base/config/keep-section.ts')
  const dryRun = options.dryRun === true
  if (!dryRun) machine.mustBeRoot()
  const installed = await readConfig(configFile, role.role).catch(() => undefined)
  const ownPorts = installed === undefined ? [] : portsOf(installed)
  const keepsUsed = installed === undefined || installed.keepUsed !== undefined
  const files = planFiles(await machine.readMachine(new Set(ownPorts)), role, keepsUsed)
  const before = await readRecord()
  const stateOf = (file: PlannedFile) => machine.stateOf(file, before?.written?.[file.path])
  // The operator's own file stays, so a mistake or a removed setting in it must stop the command before any change.
  const isConfigKept = (await stateOf(files[0])) === 'other'
  const next = isConfigKept ? await readConfig(configFile, role.role) : await plannedConfig(files)
  const running = await createOpsClient((installed ?? next).ops.socket)
    .status()
    .catch(() => undefined)
  // A running node may have removed the fallback already, and the upgrade restores it.
  if (running === undefined) await checkFallback(next)
  else checkUpgrade(running)
  const hadProxy = existsSync(proxyFile)
  const environment = next.store.type === 'containerd' && (await readContainerdEnvironment(next.store.socket))
  const proxy = environment ? planProxy(environment, hadProxy) : undefined
  const [template, program] = [await machine.readUnitTemplate(), await machine.runningProgram()]
  const unit = planUnit(template, program, role.role, hadProxy || proxy !== undefined)
  const withSystemd = machine.hasSystemd()
  const written = new Map<PlannedFile, FileState>()
  for (const file of [...files, ...(proxy ? [proxy] : []), ...(withSystemd ? [unit] : [])]) {
    const state = await stateOf(file)
    // Preserve the user's edits, except in the unit, which must point to the current program.
    const isKept = state === 'other' && file !== unit
    const what = isKept ? 'kept (modified locally)' : state === 'same' ? 'unchanged' : 'written'
    if (what === 'written') written.set(file, state)
    if (what === 'written' && !dryRun) await writeRecorded(file, state === 'absent')
    reportFile(context, file, what, dryRun)
  }
  if (installed === undefined) context.note(`The cluster keeps ${keepUsedText()}.`)
  if (!keepsUsed) context.note(`To keep ${keepUsedText()}, add "keepUsed: {enabled: true}" to ${configFile}.`)
  if (dryRun) {
    await showContainerd(context, next)
    context.note('Nothing was changed.')
    return
  }
  const config = await readConfig(configFile, role.role)
  // The systemd sandbox grants write access only if this directory exists when the service starts.
  await createRecordedDirectory(config.certsDir)
  if (!withSystemd) {
    const start = /^ExecStart=(.*)$/m.exec(unit.text)?.[1]
    await orWarn(
      context,
      configureContainerd(context, config, config.certsDir, { containerd: true, output: 'table' }),
    )
    context.write(`\nThis host does not use systemd. Start the node with:\n\n    ${start}\n`)
    if (role.role === 'server') await printJoinCommand(context, config, dataDir)
    return
  }
  const startedMs = Date.now()
  if (written.has(unit)) await machine.systemctl('daemon-reload')
  // If a file or the package was replaced, the service may be running with the old version and needs a restart.
  if ([...written.values()].every((state) => state === 'absent') && (running?.version ?? version) === version)
    await machine.systemctl('enable', '--now', 'starling')
  else {
    await machine.systemctl('enable', 'starling')
    await machine.systemctl('restart', 'starling')
  }
  await waitUntilReady(config.ops.socket, startedMs)
  const containerd = await configureContainerd(context, config, config.certsDir, {
    containerd: true,
    output: 'table',
  })
  if (containerd !== 'ready') {
    const isRestarted = await restartContainerd(context, options.restartContainerd === true)
    // The node checked containerd before this change. Restarting the node brings the summary up to date.
    if (isRestarted || containerd === 'changed') {
      await machine.systemctl('restart', 'starling')
      await waitUntilReady(config.ops.socket, startedMs)
    }
  }
  await summarise(context, config)
  if (role.role === 'server') await printJoinCommand(context, config, dataDir)
}

/** @throws StarlingError USAGE if the mirror would keep this host's containerd from using the registries */
async function checkFallback(config: NodeConfig): Promise<void> {
  const { askHostsSupport } = await import('../../../adapters/containerd-config/running-containerd.ts')
  const { emptyServerFault } = await import('../../../adapters/hosts-toml/k3s-rules.ts')
  const { message, hint } = emptyServerFault
  if ((await askHostsSupport(config))?.ignoresEmptyServer)
    throw new StarlingError('USAGE', `${message}; nothing was changed`, { hint })
}

/** The TCP ports that a node listens on. */
function portsOf({ registry, p2p, supervisor }: NodeConfig): number[] {
  return [registry, p2p, supervisor].flatMap((part) => part?.listen.map(({ port }) => port) ?? [])
}

function reportFile(
  context: CliContext,
  { path, text, mode }: PlannedFile,
  what: string,
  dryRun: boolean,
): void {
  if (!dryRun) {
    context.write(`${path}: ${what}\n`)
    return
  }
  context.write(`# ${path}: would be ${what}\n`)
  // Keep secrets out of the terminal scrollback.
  if (what === 'written') context.write(mode === 0o600 ? '(secret not shown)\n\n' : `${text}\n`)
}

/** Prints the changes to containerd's files for a dry run. */
async function showContainerd(context: CliContext, config: NodeConfig): Promise<void> {
  const { certsDir } = config
  context.write(`# ${certsDir}: the node would write hosts.toml files to this directory\n\n`)
  const options = { containerd: true, dryRun: true, output: 'table' } as const
  await orWarn(context, configureContainerd(context, config, certsDir, options))
}

/** Downgrades a failure to a warning, because containerd may not be running yet. */
async function orWarn(context: CliContext, work: Promise<unknown>): Promise<void> {
  await work.catch((error: unknown) => {
    if (!(error instanceof StarlingError)) throw error
    context.note(`warning: ${error.format()}; then run starling configure --containerd`)
  })
}

async function waitUntilReady(socket: string, startedMs: number): Promise<void> {
  const { readFatalReason } = await import('../../host-installer/machine.ts')
  const { setTimeout: pause } = await import('node:timers/promises')
  const fail = (why: string) =>
    new StarlingError(
      'OPS_UNAVAILABLE',
      `the starling service is installed but did not become ready: ${why}`,
      {
        hint: 'fix the problem and repeat this command; see journalctl -u starling for details',
      },
    )
  let why = ''
  for (const untilMs = Date.now() + readyWithinMs; Date.now() < untilMs; await pause(pollMs)) {
    const answer = await createOpsClient(socket)
      .ready()
      .catch((error: Error) => error)
    if (!(answer instanceof Error) && answer.ready) return
    why = answer instanceof Error ? answer.message : answer.reasons.join('; ')
    const ended = answer instanceof Error ? await readFatalReason(startedMs) : undefined
    if (ended !== undefined) throw fail(ended)
  }
  throw fail(`${why} (timed out after ${readyWithinMs / 1000} s)`)
}

async function summarise(context: CliContext, config: NodeConfig): Promise<void> {
  const { members, problems } = await createOpsClient(config.ops.socket).status()
  context.write(
    `\n${config.node.name} is ready; ${members.alive} ${members.alive === 1 ? 'node is' : 'nodes are'} alive.\n`,
  )
  for (const problem of problems) context.write(`  ! ${problem}\n`)
}

/** Prints the command that joins another host to this server. */
async function printJoinCommand(context: CliContext, config: NodeConfig, dataDir: string): Promise<void> {
  const { ownAddresses } = await import('../../../cluster/supervisor/key-request.ts')
  const { formatEndpoint } = await import('../../../base/core/peer.ts')
  const [host = '127.0.0.1'] = ownAddresses(config).addresses
  const url = `https://${formatEndpoint({ host, port: config.supervisor.listen[0]?.port ?? 9345 })}`
  context.write(
    `\nTo add a host, copy ${dataDir}/server/node-token to it and run:\n\n    starling install agent --server ${url} --token-file node-token\n`,
  )
}
