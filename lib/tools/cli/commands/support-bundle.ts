import { resolve } from 'node:path'
import type { Command } from 'commander'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { formatSize } from '../../../base/core/units.ts'
import { deploymentKind } from '../../../base/system/deployment-kind.ts'
import type { CollectedPart } from '../bundle/collect.ts'
import { containerdConfigOption } from '../containerd-settings.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import { addNodeOptions, defaultSocket, findNode, type NodeOptions } from '../find-node.ts'
import { formatTable } from '../output.ts'
import { showWaiting } from '../progress.ts'
import { terminalWidth } from '../terminal.ts'

interface Options extends NodeOptions {
  readonly output?: string
  readonly log?: string
  readonly containerdConfig?: string
}

/** Timeout for each request to the node. */
const requestTimeoutMs = 4000
/** Timeout for each part of the bundle. It must allow for the three-second probes of `check`. */
const partTimeoutMs = 15_000

/** `starling support-bundle` */
export function addSupportBundleCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('support-bundle'))
    .description(
      'Collect versions, status, members, images, metrics, check results, configuration and logs into a .tar.gz file. Passwords, tokens and keys are redacted.',
    )
    .option(
      '--output <file>',
      'file to write, or - for standard output (default: a new file in the current directory)',
    )
    .option('--log <file>', 'log file to read instead of the systemd journal, or - for standard input')
    .addOption(containerdConfigOption())
    .addHelpText(
      'after',
      `${examples(
        ['starling support-bundle', 'Create a bundle, even if the node is not running'],
        ['kubectl starling support-bundle --node node-1', 'Create a bundle from a pod'],
      )}\n\nThe bundle contains IP addresses and node, image and registry names.\nReview it before sharing it.`,
    )
    .action((options: Options) => writeBundle(options, context))
}

async function writeBundle(options: Options, context: CliContext): Promise<void> {
  const { collectParts } = await import('../bundle/collect.ts')
  const { bundleParts } = await import('../bundle/parts.ts')
  const { createRedactor } = await import('../bundle/known-secrets.ts')
  const { archiveOf } = await import('../bundle/archive.ts')
  const { readCheckedConfig } = await import('../../check/server-facts.ts')
  const { readRegistries } = await import('../../../base/config/config-files.ts')
  const reading = readCheckedConfig(options.config ?? defaultConfigFile)
  const config = await reading.then((read) => read.config).catch(() => undefined)
  const readPlan = async () => readRegistries((await reading).config)
  const { socket = config?.ops.socket ?? defaultSocket, containerdConfig, log } = options
  const parts = bundleParts({
    node: await findNode({ socket }, requestTimeoutMs),
    readConfig: () => reading,
    config,
    readRegistries: readPlan,
    containerdConfig,
    log,
  })
  const { parts: raw, late } = await showWaiting('collecting', collectParts(parts, partTimeoutMs))
  const clean = await createRedactor(config, await readPlan().catch(() => undefined), process.env)
  const cleaned = raw.map((part) => ({
    ...part,
    files: part.files.map((file) => ({ ...file, text: clean(file.text) })),
  }))
  const now = new Date()
  const name = `starling-support-${now.toISOString().replaceAll(/[-:]|\.\d+/g, '')}`
  const contents = clean(contentsText(cleaned, Number.POSITIVE_INFINITY))
  const files = [{ name: 'contents.txt', text: contents }, ...cleaned.flatMap((part) => part.files)]
  const bytes = await archiveOf(name, files, now)
  if (options.output === '-') {
    process.stdout.write(bytes)
    context.note(contents.trimEnd())
  } else {
    const path = options.output ?? `${name}.tar.gz`
    await save(path, bytes)
    context.write(
      `${clean(contentsText(cleaned, terminalWidth()))}\n${path}: ${formatSize(bytes.length)}; review it before sharing it\n`,
    )
  }
  if (late) context.endSoon?.()
}

function contentsText(parts: readonly CollectedPart[], width: number): string {
  const rows = parts.flatMap(({ name, files, problem }) =>
    problem === undefined
      ? files.map((file) => [file.name, formatSize(Buffer.byteLength(file.text)), file.note ?? ''])
      : [[name, '-', `missing: ${problem}`]],
  )
  return formatTable(['file', 'size', 'note'], rows, { width, wrap: true })
}

async function save(path: string, bytes: Uint8Array): Promise<void> {
  const { replaceFile } = await import('../../../base/system/replace-file.ts')
  try {
    await replaceFile(resolve(path), bytes)
  } catch (cause) {
    throw new StarlingError('USAGE', `cannot write the file (${systemErrorCode(cause) ?? String(cause)})`, {
      hint:
        deploymentKind() === 'pod'
          ? 'run kubectl starling support-bundle on your workstation, or use --output -'
          : 'choose another path with --output',
      position: { file: path },
      cause,
    })
  }
}
