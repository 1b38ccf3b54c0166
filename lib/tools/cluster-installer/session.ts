import { StarlingError } from '../../base/core/errors.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { InstallFinding } from './plan/facts.ts'
import type { ClusterTools } from './tools.ts'

/** The cluster and the operator of one run of the installer. */
export interface InstallerSession {
  readonly tools: ClusterTools
  /** The longest wait without progress. */
  readonly timeoutMs: number
  /** Reports a step or its result. */
  report(line: string): void
  /** Reports the state of a running step. Repeated lines are dropped. */
  progress(line: string): void
  warn(findings: readonly InstallFinding[]): void
  /**
   * @param options.isRequired without a terminal, only `--yes` confirms
   * @throws StarlingError INSTALL_FAILED if the operator declines
   */
  confirm(question: string, options?: { readonly isRequired: boolean }): Promise<void>
}

/** One line per finding, with all the nodes that have it. */
export function findingLines(findings: readonly InstallFinding[]): string[] {
  return [...Map.groupBy(findings, ({ code, detail }) => `${detail} [${code}]`)].map(([text, same]) => {
    const nodes = same.flatMap(({ node }) => node ?? []).sort()
    return nodes.length === 0 ? text : `${someOf(nodes)}: ${text}`
  })
}

/** The problems that stop a run. */
export class InstallProblems extends StarlingError {
  readonly problems: readonly InstallFinding[]
  readonly #lines: readonly string[]

  constructor(problems: readonly InstallFinding[]) {
    const lines = findingLines(problems)
    super('INSTALL_FAILED', lines.join('; '))
    this.problems = problems
    this.#lines = lines
  }

  override format(): string {
    return this.#lines.map((line) => new StarlingError(this.code, line).format()).join('\n')
  }
}
