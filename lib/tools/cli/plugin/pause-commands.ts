import type { Command } from 'commander'
import { type CliContext, examples } from '../context.ts'
import { addWaitingCommand, type PlanFlags } from '../installer/commands.ts'
import { formatFacts, printable } from '../output.ts'

/** Adds `pause` and `resume`. They must also work while Helm or the pods fail. */
export function addPauseCommands(
  program: Command,
  context: CliContext,
  kubectlOptions: readonly string[],
): void {
  const add = (name: 'pause' | 'resume', description: string, awaited?: string) =>
    addWaitingCommand(program, name, `${description} Needs only kubectl.`, awaited)
      .option('--dry-run', 'stop after the plan')
      .action(async (options: PlanFlags) => {
        const { runInstaller } = await import('../installer/run.ts')
        const { requireDaemonSet } = await import('./find-pod.ts')
        const { pauseCluster, resumeCluster } = await import('../../cluster-installer/pause.ts')
        await runInstaller(context, kubectlOptions, { ...options, usesHelm: false }, async (session) => {
          const agent = await requireDaemonSet(session.tools)
          const version = agent.metadata.labels?.['app.kubernetes.io/version']
          const plan = `${name} Starling ${version} in the namespace ${options.namespace}`
          await (name === 'pause' ? pauseCluster : resumeCluster)(session, agent, {
            dryRun: options.dryRun === true,
            showPlan: (facts) => session.report(`\n${formatFacts([['plan', plan], ...facts])}`),
            showWarning: (line) => context.note(printable(line)),
          })
        })
      })
  add(
    'pause',
    'Stop Starling on every node, so that containerd pulls directly from the registries. The settings, imports and kept copies stay. The plan names what would stop working.',
    'the pods to stop',
  ).addHelpText('after', examples(['kubectl starling pause --dry-run', 'List what a pause would break']))
  add(
    'resume',
    'Start Starling after a pause, with the installed version and settings, and wait for its pods.',
  )
}
