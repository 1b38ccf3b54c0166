import type { Command } from 'commander'
import { createOpsClient } from '../../../adapters/ops-client/client.ts'
import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { formatReference, parseReference } from '../../../base/core/reference.ts'
import { formatSize } from '../../../base/core/units.ts'
import type { PulledPiece, PullReport } from '../../../images/pull/diagnose.ts'
import { type CliContext, defaultConfigFile, examples, exitCodes } from '../context.ts'
import { formatTable, type OutputFormat, outputOption, print, printable, shortDigest } from '../output.ts'
import { showWaiting } from '../progress.ts'

interface Options {
  readonly config: string
  readonly platform?: string
  readonly output: OutputFormat
}

/** `starling pull` */
export function addPullCommand(program: Command, context: CliContext): void {
  program
    .command('pull')
    .description(
      'Pull an image through the local mirror as containerd would, and show the source of each layer. The image is not stored.',
    )
    .argument('<reference>', 'image reference with a tag or digest')
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .option(
      '--platform <os/arch>',
      'platform to pull from a multi-platform image (default: the host platform)',
    )
    .addOption(outputOption())
    .addHelpText(
      'after',
      `${examples(
        ['starling pull docker.io/library/alpine:3.20', 'Show the source and speed of each layer'],
        ['starling pull --output json REFERENCE', 'Print JSON for scripts'],
      )}\n\nIf content is unavailable, prints containerd's fallback and exits with code 1.`,
    )
    .action((text: string, options: Options) => pull(text, options, context))
}

async function pull(text: string, options: Options, context: CliContext): Promise<void> {
  const { diagnosePull } = await import('../../../images/pull/diagnose.ts')
  const { parsePlatform } = await import('../../../base/core/platform.ts')
  const { hostPlatform } = await import('../../../base/system/host-platform.ts')
  const { readConfig } = await import('../../../base/config/config-files.ts')
  const { mirrorAccess } = await import('../../../adapters/hosts-toml/mirror-access.ts')
  const { resolveTagsOf } = await import('../../../base/config/tag-policy.ts')
  const reference = parseReference(text)
  const platform = options.platform === undefined ? hostPlatform() : parsePlatform(options.platform)
  if (platform === undefined || platform === 'all') {
    throw new StarlingError('USAGE', `invalid platform ${JSON.stringify(options.platform)}`, {
      hint: 'for example --platform linux/amd64',
    })
  }
  const config = await readConfig(options.config)
  const ops = createOpsClient(config.ops.socket)
  let silent = false
  const pulling = diagnosePull({
    mirror: mirrorAccess(config),
    certsDir: config.certsDir,
    reference,
    platform,
    async requestView(id) {
      if (silent) return undefined
      try {
        return await ops.request(id)
      } catch (error) {
        if (!(error instanceof StarlingError) || error.code !== 'OPS_UNAVAILABLE') throw error
        context.note(`cannot identify the source nodes: ${error.format()}`)
        silent = true
        return undefined
      }
    },
  })
  const report = await showWaiting('pulling', pulling)
  if (!report.asksMirror) {
    context.note(
      `containerd does not use this mirror for ${reference.registry}: no matching hosts.toml in ${config.certsDir} lists it; ${advice.configure()}`,
    )
  }
  const hasResolvedTag = reference.digest === undefined && report.failure === null
  if (hasResolvedTag && resolveTagsOf(config, reference.registry) === 'current')
    context.note(`this test resolved the tag in the cluster; a pull first checks it at ${reference.registry}`)
  if (options.output !== 'table' || report.pieces.length > 0) {
    print(context, options.output, report, reportText)
  }
  if (report.failure === null) return
  if (options.output === 'table') context.note(`starling: ${printable(report.failure)}`)
  context.setExitCode(exitCodes.failed)
}

function reportText(report: PullReport): string {
  const rows = report.pieces.map((piece) => [
    piece.kind,
    shortDigest(piece.digest),
    formatSize(piece.sizeBytes),
    `${Math.round(piece.durationMs)} ms`,
    `${formatSize(piece.bytesPerSecond)}/s`,
    sourceText(piece),
  ])
  const table = formatTable(['type', 'digest', 'size', 'time', 'rate', 'source'], rows)
  if (report.failure !== null) return table
  const rate = report.sizeBytes / Math.max(0.0001, report.durationMs / 1000)
  const total = `${formatSize(report.sizeBytes)} in ${(report.durationMs / 1000).toFixed(1)} s, ${formatSize(Math.round(rate))}/s`
  const name = formatReference(parseReference(report.reference))
  return `${table}\n${name} for ${report.platform}: ${total}; ${report.digest}\n`
}

/** `node-2`, or `node-2 75%, node-3 25%`. */
function sourceText({ source, peers }: PulledPiece): string {
  if (source === 'local') return 'this node'
  if (source === 'memory') return 'this node (memory)'
  if (peers.length === 0) return source === 'unknown' ? '?' : 'none'
  const all = peers.reduce((sum, { bytes }) => sum + bytes, 0)
  if (peers.length === 1) return peers[0]?.name ?? ''
  return peers.map(({ name, bytes }) => `${name} ${Math.round((100 * bytes) / all)}%`).join(', ')
}
