// The plugin's script implements `pause` and `resume`, so that they need only kubectl. The installer calls it when the chart value
// `paused` stops the pods.

import { fileURLToPath } from 'node:url'
import { advice } from '../../base/core/advice.ts'
import { packageFileUrl } from '../../base/system/program-files.ts'
import type { InstallerSession } from './session.ts'

const script = fileURLToPath(new URL('bin/kubectl-starling', packageFileUrl))
/** The script's time for everything but its wait for the pods to stop. */
const otherStepsMs = 5 * 60_000

/** @returns the lines of the script's warnings */
async function runPause({ tools, timeoutMs }: InstallerSession, option: string): Promise<string[]> {
  let warnings: string[] = []
  await tools.run(script, ['pause', option, `--timeout=${timeoutMs}ms`, ...tools.kubectlOptions], {
    timeoutMs: timeoutMs + otherStepsMs,
    onStderr(text) {
      warnings = text.match(/^warning: .*/gm) ?? []
    },
  })
  return warnings
}

/** Returns a warning for everything that a pause would break. @throws StarlingError INSTALL_FAILED */
export const pauseWarnings = (session: InstallerSession): Promise<string[]> => runPause(session, '--dry-run')

export const reportPaused = ({ report }: InstallerSession): void =>
  report(`Starling is paused. To start it, run ${advice.plugin('resume')}`)

/**
 * Waits until the pods of a paused DaemonSet have stopped, and removes the mirror entries that crashed ones have left.
 * @throws StarlingError INSTALL_FAILED if a pod on a ready node does not stop
 */
export async function finishPause(session: InstallerSession): Promise<void> {
  session.progress('Stopping the pods')
  for (const warning of await runPause(session, '--yes')) session.report(warning)
  reportPaused(session)
}
