/** The plugin's commands that change the release. */
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { type Command, Option } from 'commander'
import { parseReference } from '../../../base/core/reference.ts'
import type { ClusterInstallOptions } from '../../cluster-installer/install.ts'
import { type ChartValues, mergeValues } from '../../cluster-installer/plan/values.ts'
import type { GivenValues } from '../../cluster-installer/release.ts'
import type { InstallerSession } from '../../cluster-installer/session.ts'
import { type CliContext, examples } from '../context.ts'
import type { InstallerOptions } from './run.ts'

interface ImageOptions {
  readonly image?: string
  readonly nodeImage?: string
}

interface Options extends InstallerOptions, ImageOptions {
  readonly outputDir?: string
  readonly dryRun?: 'server' | 'client'
}

export interface PlanFlags extends InstallerOptions {
  readonly dryRun?: true
}

export function addReleaseCommands(
  program: Command,
  context: CliContext,
  kubectlOptions: readonly string[],
): void {
  for (const add of [addInstall, addUninstall, addRollback, addRepair]) add(program, context, kubectlOptions)
}

export function addCommand(program: Command, name: string, description: string): Command {
  return program
    .command(name)
    .description(description)
    .option('-n, --namespace <name>', "Starling's namespace", 'starling')
}

/** Adds a command that prompts, and then waits for the nodes. */
export function addWaitingCommand(
  program: Command,
  name: string,
  description: string,
  awaited = 'the next node',
): Command {
  return addCommand(program, name, description)
    .option('-y, --yes', 'do not prompt on a terminal')
    .option('--timeout <duration>', `longest wait for ${awaited}`, '10m')
}

/**
 * Adds the options that set chart values.
 * @returns a function that checks them and reads standard input. Its result lets Helm parse them.
 */
function addValueOptions(command: Command) {
  const helmArgs: string[] = []
  const forHelm = (flag: string) => (value: string) => helmArgs.push(`${flag}=${value}`)
  command
    .option('--node-image <reference>', 'mirror of the Node.js image (default tag: the tested version)')
    .addOption(
      new Option('--image <reference>', 'run an image from the Dockerfile instead').conflicts('nodeImage'),
    )
    .option('-f, --values <file>', 'chart values, which override detected ones', forHelm('--values'))
    .option('--set <key=value>', 'a chart value, as in Helm', forHelm('--set'))
    .option('--set-string <key=value>', 'a chart value as a string', forHelm('--set-string'))
    .option('--set-json <key=json>', 'a chart value as JSON', forHelm('--set-json'))
    .option('--set-file <key=file>', 'a chart value from a file', forHelm('--set-file'))
  return async (options: ImageOptions) => {
    const { parseValues } = await import('../../cluster-installer/release.ts')
    const image = imageValues(options)
    const input = helmArgs.includes('--values=-') ? await text(process.stdin) : undefined
    return async ({ tools }: InstallerSession): Promise<GivenValues> => {
      const { given, ...meaning } = await parseValues(tools, helmArgs, input)
      return { given: mergeValues(given, image), ...meaning }
    }
  }
}

function addInstall(program: Command, context: CliContext, kubectlOptions: readonly string[]): void {
  const command = addWaitingCommand(
    program,
    'install',
    "Inspect the nodes, show a plan, and install or upgrade Starling's Helm release. An upgrade keeps the release's values. Needs kubectl, and Helm 3.14 or later.",
  )
    .addOption(
      new Option(
        '--dry-run [mode]',
        'stop after the plan, and print its values; client also skips the temporary pods',
      )
        .choices(['server', 'client'])
        .preset('server'),
    )
    .option(
      '--output-dir <directory>',
      'write manifests for Flux, Argo CD, Fleet or kubectl apply -k instead of installing',
    )
  const readValues = addValueOptions(command)
  command
    .addHelpText(
      'after',
      examples(
        ['kubectl starling install --context staging --dry-run', 'Check a cluster'],
        ['kubectl starling install --output-dir infrastructure/starling', 'Install or upgrade through Git'],
        ['kubectl starling install --node-image registry.example.com/node', 'Install without Docker Hub'],
      ),
    )
    .action(async (options: Options) => {
      const { runInstaller } = await import('./run.ts')
      const { asComments } = await import('./text.ts')
      const { planPrinter } = await import('./plan-printer.ts')
      const { installOnCluster } = await import('../../cluster-installer/install.ts')
      const { writeManifests } = await import('../../cluster-installer/write-manifests.ts')
      const valuesIn = await readValues(options)
      // The saved output of a dry run is a values file.
      const isSaved = options.dryRun !== undefined && !process.stdout.isTTY
      const output = isSaved
        ? { ...context, write: (lines: string) => context.write(asComments(lines)) }
        : context
      await runInstaller(output, kubectlOptions, options, async (session) => {
        const request: ClusterInstallOptions = {
          ...(await valuesIn(session)),
          dryRun: options.dryRun,
          showPlan: planPrinter(session, context, options.dryRun !== undefined),
        }
        if (options.outputDir === undefined) await installOnCluster(session, request)
        else await writeManifests(session, resolve(options.outputDir), request)
      })
    })
}

/** @throws StarlingError REFERENCE_INVALID */
function imageValues({ image, nodeImage }: ImageOptions): ChartValues {
  if (nodeImage !== undefined) {
    parseReference(nodeImage)
    return { image: { repository: '' }, program: { nodeImage } }
  }
  if (image === undefined) return {}
  const { registry, repository, spelling, tag = '', digest = '' } = parseReference(image)
  // Without a tag, the chart selects its own version instead of `latest`.
  return {
    image: {
      repository: spelling ?? `${registry}/${repository}`,
      tag: image.endsWith(`:${tag}`) ? tag : '',
      digest,
    },
  }
}

function addUninstall(program: Command, context: CliContext, kubectlOptions: readonly string[]): void {
  const command = addWaitingCommand(
    program,
    'uninstall',
    "Remove Starling's Helm release and its kept copies, and restore hosts.toml on every node. The cluster's keys, the pinned imports and the nodes' data stay, unless you add --purge.\n\nThis also works after the release or its namespace was deleted. If that release had another image, dataDir or placement than the defaults, pass those values again.",
  )
    .option(
      '--purge',
      "also delete the keys, all pins, the nodes' data, and the namespace if the installer created it; without a terminal, this needs --yes",
    )
    .option('--dry-run', 'stop after the plan')
  const readValues = addValueOptions(command)
  command
    .addHelpText(
      'after',
      examples(
        ['kubectl starling uninstall --purge --dry-run', 'List everything that a purge would delete'],
        ['kubectl starling uninstall --purge', 'Remove Starling completely'],
      ),
    )
    .action(async (options: PlanFlags & ImageOptions & { readonly purge?: true }) => {
      const { runInstaller } = await import('./run.ts')
      const { removalText } = await import('./removal-text.ts')
      const { uninstallFromCluster } = await import('../../cluster-installer/uninstall.ts')
      const valuesIn = await readValues(options)
      await runInstaller(context, kubectlOptions, options, async (session) =>
        uninstallFromCluster(session, {
          ...(await valuesIn(session)),
          dryRun: options.dryRun === true,
          purges: options.purge === true,
          showPlan: (removal) => session.report(`\n${removalText(removal, options.namespace)}`),
        }),
      )
    })
}

function addRollback(program: Command, context: CliContext, kubectlOptions: readonly string[]): void {
  addWaitingCommand(
    program,
    'rollback',
    'Return to the previous version of Starling, with the settings that it last had. The plan shows the settings that would be lost. A paused Starling stays paused.',
  )
    .option('--to <version>', "another version in the release's history")
    .option('--dry-run', 'stop after the plan')
    .action(async (options: PlanFlags & { readonly to?: string }) => {
      const { runInstaller } = await import('./run.ts')
      const { rollbackText } = await import('./rollback-text.ts')
      const { rollBackCluster } = await import('../../cluster-installer/rollback.ts')
      await runInstaller(context, kubectlOptions, options, (session) =>
        rollBackCluster(session, {
          dryRun: options.dryRun === true,
          version: options.to,
          showPlan: (rollback) => session.report(`\n${rollbackText(rollback, options.namespace)}`),
        }),
      )
    })
}

function addRepair(program: Command, context: CliContext, kubectlOptions: readonly string[]): void {
  addWaitingCommand(
    program,
    'repair',
    "Restore the layers that containerd has discarded or skipped, for the images of all pods or for the named ones. A temporary pod in each workload's namespace downloads them with that workload's credentials, and runs none of its code.",
    "an image's next data",
  )
    .argument('[image...]')
    .option('--dry-run', 'only list the images, bytes and pods')
    .addHelpText(
      'after',
      examples(
        ['kubectl starling repair --dry-run', 'List the images that lack layers'],
        ['kubectl starling repair ghcr.io/shop/api', 'Repair the builds of one repository'],
      ),
    )
    .action(async (words: readonly string[], options: PlanFlags) => {
      const { runInstaller } = await import('./run.ts')
      const { repairPlanText, repairSummary, unrepairedLines } = await import('./repair-text.ts')
      const { repairCluster } = await import('../../cluster-installer/repair/repair.ts')
      const images = words.map((name) => parseReference(name))
      await runInstaller(context, kubectlOptions, { ...options, usesHelm: false }, async (session) => {
        let hadPlan = false
        const result = await repairCluster(session, {
          images,
          dryRun: options.dryRun === true,
          showPlan(incomplete) {
            hadPlan = true
            session.report(`\n${repairPlanText(incomplete)}`)
          },
        })
        session.progress('')
        for (const line of repairSummary(result, hadPlan)) session.report(line)
        if (result.failed.length === 0) return
        const { findAgent } = await import('../../cluster-installer/release.ts')
        const agent = await findAgent(session.tools).catch(() => undefined)
        const socket = agent?.metadata.annotations?.['starling/pin-socket']
        for (const line of result.failed.flatMap((one) => unrepairedLines(one, socket))) context.note(line)
        context.setExitCode(1)
      })
    })
}
