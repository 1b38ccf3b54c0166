/** The start of kubectl or Helm, and its requests to the API server. */
export const requestMs = 100
/** The start of `starling` in a simulated pod, and its work. */
export const stepMs = 1000

export interface ClusterSize {
  readonly nodes: number
  /** The builds that the nodes keep. */
  readonly builds: number
  readonly workloads: number
}

/** Records the time of one run of a command. `run` rejects if the command has not done its work. */
export type TimeCommand = (command: string, run: () => Promise<unknown>) => Promise<void>
