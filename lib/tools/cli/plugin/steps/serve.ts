// The pod's side of the protocol.

import { PassThrough, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { readConfig } from '../../../../base/config/config-files.ts'
import { readAtMost } from '../../../../base/core/bounded.ts'
import { describeError, ignoreErrors, StarlingError } from '../../../../base/core/errors.ts'
import { version } from '../../../../base/system/version.ts'
import type { CliContext } from '../../context.ts'
import type { StepMessage, StepName } from './protocol.ts'
import type { PodStep, StepCall } from './step.ts'

/** The plugin gives up on a pod that prints nothing, because `kubectl exec` does not notice a dead node. */
const heartbeatIntervalMs = 250
const drainTimeoutMs = 10_000
const maxRequestBytes = 32 * 2 ** 20

/** Each step is a process of its own, so it loads only its own code. */
const steps: { readonly [Name in StepName]: () => Promise<PodStep<Name>> } = {
  'choose-receiver': async () => (await import('./import-receiver.ts')).chooseReceiver,
  receive: async () => (await import('./import-staging.ts')).receive,
  plan: async () => (await import('./import-plan.ts')).planImport,
  apply: async () => (await import('./import-progress.ts')).apply,
  finish: async () => (await import('./import-finish.ts')).finishImport,
  discard: async () => (await import('./import-staging.ts')).discard,
  entries: async () => (await import('./remove-steps.ts')).listEntries,
  survey: async () => (await import('./remove-steps.ts')).survey,
  delete: async () => (await import('./remove-steps.ts')).deleteBuilds,
  rehearse: async () => (await import('./rehearse-steps.ts')).rehearse,
  'read-blobs': async () => (await import('./rehearse-steps.ts')).readBlobs,
}

/**
 * Runs a step. Its last message reports a failure, because `kubectl exec` hangs if a command exits with much unread input, as after
 * an error early in an archive.
 * @param argument the request, unless it is on standard input
 * @throws StarlingError USAGE for an unknown step
 */
export async function serveStep(
  name: string,
  argument: string | undefined,
  configFile: string,
  context: CliContext,
): Promise<void> {
  if (!Object.hasOwn(steps, name))
    throw new StarlingError('USAGE', `unknown command 'plugin ${name}'`, {
      hint: `use the plugin of Starling ${version}`,
    })
  const send = (message: StepMessage) => context.write(`${JSON.stringify(message)}\n`)
  let state: StepMessage = {}
  const heartbeat = setInterval(() => {
    send(state)
    state = {}
  }, heartbeatIntervalMs)
  const stdin = process.stdin.pipe(new PassThrough())
  try {
    const step = await steps[name as StepName]()
    const call: StepCall = {
      config: await readConfig(configFile),
      stdin,
      note: (note) => send({ note }),
      progress(progress) {
        state = { progress }
      },
    }
    send({ result: await step(await readRequest(argument, stdin), call) })
  } catch (error) {
    const code = error instanceof StarlingError ? error.code : 'INTERNAL'
    send({ error: { code, lines: describeError(error).split('\n') } })
  }
  clearInterval(heartbeat)
  process.stdin.unpipe().resume()
  await finished(process.stdin, { writable: false, signal: AbortSignal.timeout(drainTimeoutMs) }).catch(() =>
    process.stdin.destroy(),
  )
}

/** A client that may run commands in the pod needs no validation. @throws StarlingError FRAME_TOO_LARGE, WIRE_MALFORMED */
async function readRequest(argument: string | undefined, stdin: Readable): Promise<never> {
  const text = argument ?? (await readAtMost(stdin, maxRequestBytes))?.toString()
  if (text === undefined)
    throw new StarlingError('FRAME_TOO_LARGE', `the plugin's request exceeds ${maxRequestBytes} bytes`, {
      hint: 'specify fewer images at a time',
    })
  const request: unknown = ignoreErrors(() => JSON.parse(text))
  if (request !== undefined) return request as never
  throw new StarlingError('WIRE_MALFORMED', "the plugin's request is truncated", {
    hint: 'repeat the command',
  })
}
