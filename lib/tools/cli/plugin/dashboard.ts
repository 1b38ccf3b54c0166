import { createInterface } from 'node:readline'
import { StarlingError } from '../../../base/core/errors.ts'
import { within } from '../../../base/system/within.ts'
import { noResponse, type RunningTool } from '../../cluster-installer/start-tool.ts'
import { printable } from '../output.ts'
import { type PodCommand, podFor, requireSuccess, startInPod } from './pod-command.ts'

/** `kubectl starling dashboard`. The server in the pod stops when its input closes. */
export async function serveDashboard(call: PodCommand): Promise<void> {
  const pod = await podFor(call)
  await using server = await startInPod(call, pod, ['--attached', ...call.words])
  const link = await firstLine(server)
  const port = /^http:\/\/[^/]+:(\d+)\//.exec(link ?? '')?.[1]
  if (link === undefined || port === undefined) return await requireSuccess(server)
  const args = ['port-forward', '--address=127.0.0.1', '--', pod.name, port]
  await using forwarder = await call.tools.startKubectl(args, { stdout: 'pipe' })
  if ((await firstLine(forwarder)) === undefined)
    throw new StarlingError('PORT_IN_USE', `cannot forward the port ${port}`, {
      hint: 'choose another with --port',
    })
  call.context.write(
    `Open this single-use link in a browser. Press Ctrl-C to stop the dashboard.\n\n  ${printable(link)}\n`,
  )
  await requireSuccess(server)
}

const startTimeoutMs = 60_000

/** Discards the later lines, so that the program never blocks. Undefined if it ends without output. */
async function firstLine(tool: RunningTool): Promise<string | undefined> {
  const { promise, resolve } = Promise.withResolvers<string | undefined>()
  if (tool.stdout !== null) createInterface(tool.stdout).once('line', resolve).once('close', resolve)
  return await within(startTimeoutMs, promise).catch(() => {
    throw noResponse(startTimeoutMs)
  })
}
