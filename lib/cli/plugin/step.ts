import type { NodeConfig } from '../../core/config.ts'
import type { CliContext } from '../context.ts'
import type { OutputFormat } from '../output.ts'

export interface StepOptions {
  readonly config: string
  readonly step: string
  readonly id: string
  readonly output: OutputFormat
  readonly node?: string
  readonly copies?: string
  readonly repair?: string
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
}

export type PluginStep = (call: StepCall) => Promise<void>
