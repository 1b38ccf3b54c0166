import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { type Command, Option } from 'commander'
import { createOpsClient } from '../../../adapters/ops-client/client.ts'
import type { PodName } from '../../../adapters/stores/containerd/pod-pins.ts'
import { type Forwarder, forwardPage } from '../../../node/ops/page/forward.ts'
import { type CliContext, examples } from '../context.ts'
import { takeDashboardSlot } from '../dashboard-slot.ts'
import { addNodeOptions, findSocket, type NodeOptions } from '../find-node.ts'
import { integerIn } from '../option-values.ts'

/** Without a terminal, a command in a pod is not notified when `kubectl exec` ends. */
const detachedLifetimeMs = 60 * 60_000

interface Options extends NodeOptions {
  readonly port: number
  readonly attached?: boolean
}

/** `starling dashboard` */
export function addDashboardCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('dashboard'))
    .description('Serve the cluster dashboard for a web browser')
    .addOption(
      new Option('--port <number>', 'port on 127.0.0.1')
        .argParser(integerIn(0, 65_535))
        .default(0, 'any free port'),
    )
    .option('--attached', 'print only the link, and stop when standard input closes')
    .addHelpText(
      'after',
      `${examples(
        ['starling dashboard', 'Print a single-use link'],
        ['starling dashboard --port 8300', 'Use a port that is already forwarded'],
      )}

The dashboard runs until you press Ctrl-C. On Kubernetes, use kubectl starling dashboard.
In a pod, it replaces any earlier dashboard. Under kubectl exec without -it, it stops after an hour.`,
    )
    .action((options: Options) => serveDashboard(options, context))
}

async function serveDashboard(options: Options, context: CliContext): Promise<void> {
  const socket = await findSocket(options)
  // Fail before printing a link if no node is running.
  await createOpsClient(socket).status()
  const { promise: stopped, resolve: stop } = Promise.withResolvers<string | undefined>()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => stop(undefined))
  const pod = ownPod()
  const onReplaced = () => stop('Stopped because another dashboard was started in this pod.')
  using _slot = pod && (await takeDashboardSlot(join(dirname(socket), 'dashboard.sock'), onReplaced))
  if (options.attached === true) process.stdin.once('end', () => stop(undefined)).resume()
  else if (pod !== undefined && process.stdout.isTTY !== true) {
    setTimeout(
      stop,
      detachedLifetimeMs,
      'Stopped after an hour. Use kubectl exec -it to run it for longer.',
    ).unref()
  }
  const page = await forwardPage(socket, options.port)
  if (options.attached === true) context.write(`${page.url}\n`)
  else context.write(pod === undefined ? hostInstructions(page) : podInstructions(page, pod))
  const reason = await stopped
  await page.stop()
  if (options.attached === true) process.stdin.destroy()
  if (reason !== undefined) context.note(reason)
}

/** The Helm chart sets these variables. */
function ownPod(): PodName | undefined {
  const { STARLING_POD_NAME: name, STARLING_POD_NAMESPACE: namespace } = process.env
  return name === undefined || namespace === undefined ? undefined : { name, namespace }
}

function hostInstructions({ port, url }: Forwarder): string {
  return `Open this single-use link in a browser. Press Ctrl-C to stop the dashboard.

  ${url}

If the browser is on another machine, first run there: ssh -N -L ${port}:127.0.0.1:${port} ${hostname()}
`
}

function podInstructions({ port, url }: Forwarder, { name, namespace }: PodName): string {
  return `Forward the port in a second terminal:

  kubectl port-forward -n ${namespace} pod/${name} ${port}

Then open this single-use link in a browser. Press Ctrl-C to stop the dashboard.

  ${url}
`
}
