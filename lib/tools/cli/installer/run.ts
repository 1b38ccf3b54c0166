import { adviseFor } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { parseDurationMs } from '../../../base/core/units.ts'
import { helmTargetOf } from '../../cluster-installer/cluster-target.ts'
import { connect } from '../../cluster-installer/connect.ts'
import { findingLines, type InstallerSession } from '../../cluster-installer/session.ts'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { printable } from '../output.ts'
import { canRewrite } from '../terminal.ts'

export interface InstallerOptions {
  readonly namespace: string
  readonly yes?: true
  readonly timeout: string
  /** False for a command that needs only kubectl. */
  readonly usesHelm?: boolean
}

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
const interruptedExitCode = 130

/** Connects `work` to the cluster and the terminal. The first Ctrl-C lets it remove its temporary objects, and the second ends the process. */
export async function runInstaller(
  context: CliContext,
  kubectlOptions: readonly string[],
  options: InstallerOptions,
  work: (session: InstallerSession) => Promise<void>,
): Promise<void> {
  adviseFor({ namespace: options.namespace })
  const timeoutMs = parseDurationMs(options.timeout)
  if (timeoutMs === undefined)
    throw new StarlingError('USAGE', `invalid --timeout ${options.timeout}`, {
      hint: 'use a duration such as 10m',
    })
  // An option that Helm lacks must fail before any request.
  if (options.usesHelm !== false) helmTargetOf({ options: kubectlOptions, files: [] })
  const controller = new AbortController()
  const interrupt = () => controller.abort()
  for (const signal of signals) process.once(signal, interrupt)
  const progress = progressLine(context)
  const warned = new Set<string>()
  try {
    const cluster = await connect(options.namespace, kubectlOptions, controller.signal)
    context.write(`Context: ${printable(cluster.context)}\n`)
    const verify = async () => (options.usesHelm === false ? undefined : cluster.verify())
    await verify()
    await work({
      tools: cluster.tools,
      timeoutMs,
      progress,
      report(line) {
        progress('')
        context.write(`${line}\n`)
      },
      warn(findings) {
        progress('')
        for (const line of findingLines(findings)) {
          if (!warned.has(line)) context.note(`warning: ${printable(line)}`)
          warned.add(line)
        }
      },
      async confirm(question, { isRequired } = { isRequired: false }) {
        if (options.yes || !(process.stdin.isTTY || isRequired)) return
        if (await confirm(question, controller.signal)) return verify()
        const fix = process.stdin.isTTY ? {} : { hint: 'to confirm without a terminal, add --yes' }
        throw new StarlingError('INSTALL_FAILED', 'cancelled; nothing was changed', fix)
      },
    })
  } catch (error) {
    progress('')
    if (!controller.signal.aborted) throw error
    context.note('starling: interrupted; run the same command to continue')
    context.setExitCode(interruptedExitCode)
  } finally {
    for (const signal of signals) process.off(signal, interrupt)
  }
}

/** On a terminal, each line replaces the previous one, and an empty line erases it. */
function progressLine(context: CliContext): (line: string) => void {
  let shown = ''
  return (line) => {
    if (line === shown) return
    shown = line
    if (canRewrite(process.stderr)) process.stderr.write(`\r\u001b[K${line}`)
    else if (line !== '') context.note(line)
  }
}
