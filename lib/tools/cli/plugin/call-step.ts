// The plugin's side of the protocol in steps/protocol.ts.

import type { Ajv2020 } from 'ajv/dist/2020.js'
import { isBuild, parseEntry } from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import type { TypedSchema } from '../../../base/core/api/shape.ts'
import { forEachBounded } from '../../../base/core/bounded.ts'
import {
  describeError,
  type ErrorCode,
  errorCodes,
  ignoreErrors,
  StarlingError,
  StarlingErrors,
} from '../../../base/core/errors.ts'
import { loadTransient } from '../../../base/system/program-files.ts'
import { version } from '../../../base/system/version.ts'
import { upTo, within } from '../../../base/system/within.ts'
import { toolFailure } from '../../cluster-installer/run-tool.ts'
import type { RunningTool } from '../../cluster-installer/start-tool.ts'
import { execArgs } from '../../cluster-installer/tools.ts'
import { printable } from '../output.ts'
import { createImportProgress } from '../progress.ts'
import type { AgentPod } from './agent-pods.ts'
import { note, type PluginSession } from './session.ts'
import {
  messageSchema,
  resultSchemas,
  type StepMessage,
  type StepName,
  type StepRequests,
  type StepResult,
} from './steps/protocol.ts'

const maxMessageLength = 32 * 2 ** 20
/** Each is one kubectl process, which mostly waits. */
const concurrentNodes = 25
const exitTimeoutMs = 15_000
/** These steps change nothing, so a command can skip their node sooner. */
const idleTimeoutMsOf = (name: StepName) => (name === 'survey' || name === 'rehearse' ? 20_000 : 60_000)

export interface StepOptions {
  /** The file descriptor of an archive, which kubectl reads directly. */
  readonly archive?: { readonly fd: number; readonly label: string; readonly sizeBytes: number }
}

/**
 * Runs a step in a pod.
 * @param request with a promise, the step starts up while the plugin completes its request
 * @throws StarlingError with the step's own code, OPS_UNAVAILABLE after a broken connection, INSTALL_FAILED, WIRE_MALFORMED
 */
export async function callStep<Name extends StepName>(
  { tools, context }: PluginSession,
  pod: AgentPod,
  name: Name,
  request: StepRequests[Name] | Promise<StepRequests[Name]>,
  { archive }: StepOptions = {},
): Promise<StepResult<Name>> {
  const words = ['plugin', name, ...(archive ? [JSON.stringify(await request)] : [])]
  const streams = { stdin: archive?.fd ?? 'pipe', stdout: 'pipe', stderr: 'pipe' } as const
  await using kubectl = await tools.startKubectl(execArgs(pod.name, words, '-i'), streams)
  const send = (text: string) => kubectl.stdin?.end(text)
  Promise.resolve(request).then(
    (value) => send(JSON.stringify(value)),
    () => send(''),
  )
  const line = createImportProgress(`${archive?.label ?? 'copying'} to ${printable(pod.node)}`)
  using _ = { [Symbol.dispose]: line.end }
  for await (const text of linesOf(kubectl.output(idleTimeoutMsOf(name)), pod)) {
    const { note, progress, result, error } = checked(
      messageSchema,
      ignoreErrors(() => JSON.parse(text)),
      pod,
    )
    if (progress !== undefined) line.show({ ...progress, ...(archive && { totalBytes: archive.sizeBytes }) })
    if (note !== undefined) {
      line.end()
      context.note(printable(note))
    }
    if (error !== undefined) throw stepError(error)
    if (result === undefined) continue
    // The writer of a pipe, such as `docker save`, would fail if kubectl ended before it.
    await upTo(exitTimeoutMs, kubectl.exitCode())
    return checked<StepResult<Name>>(resultSchemas[name], result, pod)
  }
  throw await earlyEnd(kubectl, pod)
}

/** Omits an incomplete last line. */
async function* linesOf(chunks: AsyncIterable<Buffer>, { node }: AgentPod): AsyncIterable<string> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of chunks) {
    const [first = '', ...others] = decoder.decode(chunk, { stream: true }).split('\n')
    const lines = [rest + first, ...others]
    rest = lines.pop() ?? ''
    if (rest.length > maxMessageLength)
      throw new StarlingError('FRAME_TOO_LARGE', `the report of ${node} exceeds ${maxMessageLength} bytes`, {
        hint: 'specify fewer images at a time',
      })
    yield* lines
  }
}

let compiler: Ajv2020 | undefined

/** @throws StarlingError WIRE_MALFORMED */
function checked<T>(schema: TypedSchema<T>, value: unknown, { node }: AgentPod): T {
  const validate = (kind: string, data: unknown) => {
    const entry = parseEntry(data)
    return entry !== undefined && (kind === 'any' || isBuild(entry))
  }
  compiler ??= loadTransient<typeof import('../../../base/config/schema-compiler.transient.ts')>(
    'lib/base/config/schema-compiler',
  ).createCompiler({ validateSchema: false, keywords: [{ keyword: 'entry', validate }] })
  if (compiler.compile<T>(schema.json)(value)) return value
  throw new StarlingError('WIRE_MALFORMED', `${node} sent an invalid message`, {
    hint: 'use the same version for the plugin and all pods',
  })
}

function stepError({
  code,
  lines: [first = '', ...others],
}: NonNullable<StepMessage['error']>): StarlingError {
  const errorOf = (line: string) =>
    new StarlingError(Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : 'INTERNAL', line)
  return new StarlingErrors([errorOf(first), ...others.map(errorOf)])
}

async function earlyEnd(kubectl: RunningTool, { name, node }: AgentPod): Promise<StarlingError> {
  const exitCode = await within(exitTimeoutMs, kubectl.exitCode()).catch(() => 0)
  const stderr = await kubectl.stderr()
  if (stderr.includes('unknown command'))
    return new StarlingError(
      'INSTALL_FAILED',
      `the pod on ${node} runs another version than this plugin (${version})`,
      {
        hint: `upgrade first with ${advice.plugin('install')}, or use the plugin of the pod's version`,
      },
    )
  if (exitCode !== 0) return toolFailure('kubectl', stderr)
  return new StarlingError('OPS_UNAVAILABLE', `the connection to the pod ${name} ended early`)
}

/** The results by node, and the sorted nodes that have none. */
export interface NodeResults<T> {
  readonly results: ReadonlyMap<string, T>
  readonly missed: readonly string[]
}

/** Runs a step on the node of each pod, and reports each failure. If a node has several pods, the first one runs it. */
export async function callOnNodes<Name extends StepName>(
  session: PluginSession,
  pods: readonly AgentPod[],
  name: Name,
  request: StepRequests[Name],
): Promise<NodeResults<StepResult<Name>>> {
  const results = new Map<string, StepResult<Name>>()
  const byNode = Map.groupBy(pods, ({ node }) => node)
  await forEachBounded(byNode, concurrentNodes, async ([node, [pod]]) => {
    try {
      if (pod?.state === 'Running' && (pod.isReady || (await session.tools.responds(pod.name))))
        return void results.set(node, await callStep(session, pod, name, request))
    } catch (error) {
      session.tools.throwIfInterrupted()
      for (const line of describeError(error).split('\n')) note(session, line)
    }
    note(session, `the step "${name}" failed on the node ${node}`)
  })
  return { results, missed: [...byNode.keys()].filter((node) => !results.has(node)).sort() }
}
