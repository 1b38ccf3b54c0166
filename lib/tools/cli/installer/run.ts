import { adviseFor } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { parseDurationMs } from '../../../base/core/units.ts'
import { helmTargetOf } from '../../cluster-installer/cluster-target.ts'
import { connect } from '../../cluster-installer/connect.ts'
import { findingLines, type InstallerSession } from '../../cluster-installer/session.ts'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { interruptible } from '../interrupt.ts'
import { printable } from '../output.ts'
import { createProgressLine } from '../progress.ts'

export interface InstallerOptions {
  readonly namespace: string
  readonly yes?: true
  readonly timeout: string
  /** False for a command that needs only kubectl. */
  readonly usesHelm?: boolean
}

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
  const { show: progress } = createProgressLine({ note: context.note, intervalMs: 0 })
  const warned = new Set<string>()
  const run = async (signal: AbortSignal): Promise<void> => {
    const cluster = await connect(options.namespace, kubectlOptions, signal)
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
        if (await confirm(question, signal)) return verify()
        const fix = process.stdin.isTTY ? {} : { hint: 'to confirm without a terminal, add --yes' }
        throw new StarlingError('INSTALL_FAILED', 'cancelled; nothing was changed', fix)
      },
    })
  }
  await interruptible(
    () => undefined,
    (signal) =>
      run(signal).catch((error: unknown) => {
        progress('')
        if (!signal.aborted) throw error
        context.note('starling: interrupted; run the same command to continue')
        context.setExitCode(interruptedExitCode)
      }),
  )
}
