import { createReadStream, statSync } from 'node:fs'
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { StarlingError } from '../../../base/core/errors.ts'
import { saveArchive } from '../../../images/export/save-archive.ts'
import type { NodeObject } from '../../cluster-installer/plan/distribution.ts'
import { type AgentPod, alwaysPulls } from './agent-pods.ts'
import { takeOptions } from './command-line.ts'
import { type PodCommand, podFor, requireSuccess, startInPod } from './pod-command.ts'
import { query } from './session.ts'

const kinds = { '-o': 'value', '--output': 'value', '-f': 'value', '--filename': 'value' } as const
const idleTimeoutMs = 120_000
/** An archive ends with this entry and two empty blocks. */
const archiveEnd = Buffer.from('{"imageLayoutVersion":"1.0.0"}'.padEnd(3 * 512, '\0'))

/** `kubectl starling export` */
export async function exportImages(call: PodCommand): Promise<void> {
  const { rest, valuesOf } = takeOptions(call.words, kinds, 'export')
  const output = checkedOutput(valuesOf('-o', '--output').at(-1))
  const list = await readList(valuesOf('-f', '--filename'))
  const pod = await podFor(call)
  const archive = download({ ...call, words: rest }, pod, list)
  if (output === '-') {
    // The reader gets only a complete archive, and may be slow without causing a timeout.
    await using dir = await mkdtempDisposable(join(tmpdir(), 'kubectl-starling-'))
    const file = join(dir.path, 'export.tar')
    await saveArchive(file, archive)
    await pipeline(createReadStream(file), process.stdout, { end: false, signal: call.tools.signal })
  } else {
    await saveArchive(output, archive)
    call.context.write(`Saved ${output}\n`)
  }
  await warnAboutStartup(call, pod)
}

/** @throws StarlingError USAGE */
function checkedOutput(output: string | undefined): string {
  if (output === '-' && process.stdout.isTTY)
    throw new StarlingError('USAGE', 'standard output is a terminal', { hint: 'use --output FILE.tar' })
  if (output === '-') return output
  if (!output?.endsWith('.tar')) {
    const actual = output === undefined ? '' : `, but got ${output}`
    throw new StarlingError('USAGE', `export needs --output with a name that ends in .tar, or -${actual}`)
  }
  if (statSync(output, { throwIfNoEntry: false })?.isDirectory())
    throw new StarlingError('USAGE', `${output} is a directory`, { hint: 'specify a file' })
  return output
}

/** @throws StarlingError USAGE */
async function readList(inputs: readonly string[]): Promise<Buffer | undefined> {
  if (inputs.length === 0) return undefined
  const { readInputFiles } = await import('../../../images/spread/manifest-files.ts')
  const [first, ...others] = await readInputFiles(inputs)
  if (others.length === 0) return first?.content
  throw new StarlingError('USAGE', `--filename takes one file, or -, but got ${others.length + 1} files`)
}

/** Kubernetes can drop the output that is in transit when a command exits, so the pod waits for a final newline. */
async function* download(call: PodCommand, pod: AgentPod, list: Buffer | undefined): AsyncIterable<Buffer> {
  const options = ['--output=-', ...(list ? ['--filename=-'] : []), `--attached=${list?.length ?? 0}`]
  await using kubectl = await startInPod(call, pod, [...options, ...call.words])
  if (list !== undefined) kubectl.stdin?.write(list)
  let tail = Buffer.alloc(0)
  for await (const chunk of kubectl.output(idleTimeoutMs)) {
    tail = Buffer.concat([tail, chunk.subarray(-archiveEnd.length)]).subarray(-archiveEnd.length)
    if (tail.equals(archiveEnd)) kubectl.stdin?.end('\n')
    yield chunk
  }
  await requireSuccess(kubectl)
  // Kubectl can report success after a broken connection.
  if (!tail.equals(archiveEnd))
    throw new StarlingError('OPS_UNAVAILABLE', `the archive from ${pod.node} is incomplete`, {
      hint: 'check the connection, and try again',
    })
}

/** Names the reasons why the archive alone would not start Starling on every new node. */
async function warnAboutStartup({ tools, context, words }: PodCommand, pod: AgentPod): Promise<void> {
  if (alwaysPulls(pod))
    context.note(
      "warning: Starling's pod has imagePullPolicy Always, so a new node needs the registry despite any archive; use IfNotPresent",
    )
  if (words.some((word) => /^--platform(?:=|$)/.test(word))) return
  // An administrator of one namespace may not list Nodes.
  const listed = await query(tools, ['get', 'nodes', '--output=json']).catch(() => '{"items": []}')
  const nodes: readonly NodeObject[] = JSON.parse(listed).items
  const architectures = [
    ...new Set(nodes.flatMap(({ status }) => status?.nodeInfo?.architecture || [])),
  ].sort()
  if (architectures.length > 1)
    context.note(
      `warning: the nodes have several architectures (${architectures}); export one archive for each with --platform`,
    )
}
