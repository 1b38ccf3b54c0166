import { Option } from 'commander'
import { confirm } from './confirm.ts'
import type { CliContext } from './context.ts'

export function restartContainerdOption(): Option {
  return new Option(
    '--restart-containerd',
    'restart containerd without prompting if its configuration changed',
  )
}

/**
 * Restarts containerd through systemd if the user agrees, and otherwise prints the remaining step.
 * @param isAgreed skips the prompt
 * @returns whether containerd was restarted
 */
export async function restartContainerd(context: CliContext, isAgreed: boolean): Promise<boolean> {
  const { containerdService, systemctl } = await import('../host-installer/machine.ts')
  const service = await containerdService()
  if (service === undefined) {
    context.write('To finish, restart containerd. No active systemd service was found for it.\n')
    return false
  }
  const question = `Containerd must restart to apply the change; containers keep running. Restart ${service} now?`
  if (!isAgreed && !(await confirm(question))) {
    context.write(`To finish, run: systemctl restart ${service}\n`)
    return false
  }
  await systemctl('try-restart', service)
  context.write(`Restarted ${service}.\n`)
  return true
}
