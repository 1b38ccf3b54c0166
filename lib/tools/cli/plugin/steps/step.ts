import type { Readable } from 'node:stream'
import type { ImportProgress } from '../../../../base/archive/import-archive.ts'
import type { NodeConfig } from '../../../../base/core/config.ts'
import type { StepName, StepRequests, StepResult } from './protocol.ts'

/** The node on which a step runs, and its connection to the plugin. */
export interface StepCall {
  readonly config: NodeConfig
  readonly stdin: Readable
  note(line: string): void
  progress(progress: ImportProgress): void
}

export type PodStep<Name extends StepName> = (
  request: StepRequests[Name],
  call: StepCall,
) => Promise<StepResult<Name>>
