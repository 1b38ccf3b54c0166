import { resolve } from 'node:path'
import type { Command } from 'commander'
import type { ImportProgress } from '../../../base/archive/import-archive.ts'
import type { NamedDigest } from '../../../base/archive/plan-images.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { ImportFileJob } from '../../../images/import/import-file.ts'
import { type CliContext, defaultConfigFile, examples, exitCodes } from '../context.ts'
import { interruptible } from '../interrupt.ts'
import { formatTable, type OutputFormat, outputOption, print, printable } from '../output.ts'
import { createImportProgress } from '../progress.ts'

interface Options {
  readonly config: string
  readonly platform: string
  readonly name?: string
  readonly output: OutputFormat
}

interface Imported {
  readonly file: string
  readonly images: readonly NamedDigest[]
  /** Number of images skipped because they have no usable name. */
  readonly unnamed: number
  /** Listed references that no node holds. */
  readonly waiting: readonly { readonly name: string; readonly reason: string }[]
}

const standardInput = 'standard input'

class Interrupted extends StarlingError {}

/** `starling import` */
export function addImportCommand(program: Command, context: CliContext): void {
  program
    .command('import')
    .description('Import and pin Docker or OCI archives on this node, replacing earlier builds.')
    .argument('<file...>', 'archive, - for standard input, or a .txt list')
    .option('--config <file>', 'configuration file', defaultConfigFile)
    .option('--platform <os/arch>', 'import only this platform', 'all')
    .option('--name <reference>', "name for an archive's single unnamed image")
    .addOption(outputOption())
    .addHelpText(
      'after',
      `${examples(
        ['starling import --platform linux/amd64 a.tar b.tar.zst', 'Import one platform from two archives'],
        ['docker save app:dev | starling import -', 'Import a local build'],
      )}\n\nExits with code 1 if an import fails or no node holds a listed image.`,
    )
    .action((files: readonly string[], options: Options) => importFiles(files, options, context))
}

async function importFiles(files: readonly string[], options: Options, context: CliContext): Promise<void> {
  const { readStoredName, readPlatformOption } = await import('../image-arguments.ts')
  const { pinWarning } = await import('../../../images/import/sharing.ts')
  const { withImportLock } = await import('../../../images/copies/lock.ts')
  const { readConfig } = await import('../../../base/config/config-files.ts')
  const platform = readPlatformOption(options.platform)
  const name = options.name === undefined ? undefined : readStoredName(options.name)
  checkFiles(files, options)
  const config = await readConfig(options.config)
  const onWait = () => context.note('waiting for another import to finish')
  const results: Imported[] = []
  await withImportLock(config.dataDir, { onWait }, async () => {
    for (const file of files) {
      const line = createImportProgress(file === '-' ? standardInput : file)
      try {
        // Archives for different platforms can share an image name, as in the images directory.
        const others = { older: results.flatMap(({ images }) => images), newer: [] }
        const { warnings, ...result } = await importOne(file, { config, platform, name, others }, line.show)
        line.end()
        results.push(result)
        reportSkipped(result, context)
        for (const warning of warnings) context.note(printable(`warning: ${warning}`))
      } catch (error) {
        line.end()
        if (!(error instanceof StarlingError)) throw error
        context.note(describeError(error))
        context.setExitCode(exitCodes.failed)
        if (error instanceof Interrupted) break
      }
    }
  })
  const hasImages = results.some(({ images }) => images.length > 0)
  const warning = hasImages ? await pinWarning(config.store) : undefined
  if (warning !== undefined) context.note(`warning: ${warning}`)
  if (hasImages || (results.length > 0 && options.output !== 'table')) {
    print(context, options.output, results, resultsText)
  }
}

/** @throws StarlingError USAGE */
function checkFiles(files: readonly string[], { name }: Options): void {
  if (name !== undefined && files.length > 1) {
    throw new StarlingError('USAGE', `--name requires a single archive, but ${files.length} were given`, {
      hint: 'import the files one by one',
    })
  }
  if (files.includes('-') && (process.stdin.isTTY || files.indexOf('-') !== files.lastIndexOf('-'))) {
    throw new StarlingError('USAGE', '"-" requires one archive on standard input', {
      hint: 'for example docker save app:dev | starling import -',
    })
  }
}

async function importOne(
  file: string,
  { config, ...rest }: Pick<ImportFileJob, 'platform' | 'name' | 'others'> & { readonly config: NodeConfig },
  onProgress: (progress: ImportProgress) => void,
): Promise<Imported & { readonly warnings: readonly string[] }> {
  const { isReferenceList } = await import('../../../images/import/reference-list.ts')
  const job = { path: resolve(file), store: config.store, ...rest }
  if (isReferenceList(file)) {
    const { importList } = await import('../../../images/import/import-list.ts')
    const { mirrorAccess } = await import('../../../adapters/hosts-toml/mirror-access.ts')
    const list = await importList({ ...job, mirror: mirrorAccess(config), done: [] }, onProgress)
    return { file, unnamed: 0, warnings: [], ...list }
  }
  const { importLocally } = await import('../../../images/import/import-locally.ts')
  const source = file === '-' && { path: standardInput, stream: process.stdin }
  const reason = () => new Interrupted('USAGE', 'the import was interrupted, and its data was discarded')
  const result = await interruptible(reason, (signal) =>
    importLocally({ ...job, ...source, signal }, config, onProgress),
  )
  return { file, ...result, waiting: [] }
}

function reportSkipped({ file, unnamed, waiting }: Imported, context: CliContext): void {
  if (unnamed > 0) context.note(`${file}: skipped ${unnamed} unnamed ${unnamed === 1 ? 'image' : 'images'}`)
  for (const { reason } of waiting) context.note(`${file}: ${printable(reason)}`)
  if (waiting.length > 0) context.setExitCode(exitCodes.failed)
}

function resultsText(results: readonly Imported[]): string {
  const rows = results.flatMap(({ file, images }) => images.map(({ name, digest }) => [name, digest, file]))
  return formatTable(['image', 'digest', 'file'], rows)
}
