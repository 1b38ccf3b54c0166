import { PassThrough, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { readConfig } from '../../../base/config/config-files.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { type CliContext, exitCodes } from '../context.ts'
import type { OutputFormat } from '../output.ts'
import { reportError } from '../program.ts'

/** The plugin gives up on a pod that prints nothing, because `kubectl exec` does not notice a dead node. */
const heartbeatIntervalMs = 2000
const drainTimeoutMs = 10_000

export interface StepOptions {
  readonly config: string
  readonly step: string
  readonly id: string
  readonly output: OutputFormat
  readonly node?: string
  readonly copies?: string
  readonly maxDisk?: number
  readonly allTags?: true
  readonly allBuilds?: true
  readonly keepImage?: true
  /** True without an image. */
  readonly repair?: string | true
  readonly platform?: string
  readonly name?: string
  readonly progress?: true
  readonly size?: number
  readonly dryRun?: true
  readonly yes?: true
}

export interface StepCall {
  /** The arguments and options are the operator's own. Data from other nodes arrives only on standard input. */
  readonly args: readonly string[]
  readonly options: StepOptions
  readonly config: NodeConfig
  readonly context: CliContext
  readonly stdin: Readable
}

export type PluginStep = (call: StepCall) => Promise<void>

/**
 * Runs a step, and prints `exit CODE` as its last line. The process's own exit code is of no use: `kubectl exec` hangs if a
 * command exits with much unread input, as after an error early in an archive.
 */
export async function runStep(
  steps: Readonly<Record<string, PluginStep>>,
  call: Omit<StepCall, 'config' | 'stdin'>,
): Promise<void> {
  const { options } = call
  let exitCode: number = exitCodes.ok
  const setExitCode = (code: number) => {
    exitCode = code
  }
  const context = { ...call.context, setExitCode }
  const heartbeat = setInterval(() => context.write('\n'), heartbeatIntervalMs)
  const stdin = process.stdin.pipe(new PassThrough())
  try {
    const step = new Map(Object.entries(steps)).get(options.step)
    if (step === undefined)
      throw new StarlingError('USAGE', `unknown step ${options.step}`, { hint: "use this version's plugin" })
    await step({ ...call, context, stdin, config: await readConfig(options.config) })
  } catch (error) {
    reportError(error, context)
  }
  clearInterval(heartbeat)
  context.write(`exit ${exitCode}\n`)
  process.stdin.unpipe().resume()
  await finished(process.stdin, { writable: false, signal: AbortSignal.timeout(drainTimeoutMs) }).catch(() =>
    process.stdin.destroy(),
  )
}
