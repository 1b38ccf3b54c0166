// `kubectl starling import`

import { randomBytes } from 'node:crypto'
import { accessSync, constants, statSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { isatty } from 'node:tty'
import { advice } from '../../../base/core/advice.ts'
import { ignoreErrors, StarlingError } from '../../../base/core/errors.ts'
import type { NewBuild } from '../../../images/import/desired/placement.ts'
import type { OutputFormat } from '../output.ts'
import type { AgentPod } from './agent-pods.ts'
import { callOnNodes, callStep } from './call-step.ts'
import { readRecorded, record } from './config-map.ts'
import { choosePod, listPods } from './find-pod.ts'
import { reportImport } from './import-report.ts'
import { note, type PluginSession, withoutInterruption } from './session.ts'
import type { ImportChoices, PlacedBuild } from './steps/protocol.ts'

export interface ClusterImportOptions extends ImportChoices {
  readonly platform?: string
  readonly name?: string
  readonly output: OutputFormat
}

interface Archive {
  readonly path: string
  /** 0 for a pipe. */
  readonly sizeBytes: number
}

const pipeExample = 'docker save app:dev | kubectl starling import -'

export async function importImages(
  session: PluginSession,
  paths: readonly string[],
  options: ClusterImportOptions,
): Promise<void> {
  checkArguments(paths, options)
  const archives = paths.map(inspectArchive)
  const pods = await listPods(session.tools)
  const receiver = await chooseReceiver(session, pods, archives, options)
  const id = randomBytes(6).toString('hex')
  const reading = readRecorded(session.tools)
  const { copies, maxDisk, node, repair } = options
  let needsDiscard = archives.length > 0
  try {
    const staged: NewBuild[] = []
    for (const archive of archives) staged.push(...(await send(session, receiver, id, archive, options)))
    const recorded = await reading
    // Once the receiving node has accepted the entries, the ConfigMap must get them too.
    const { placed, isRecorded } = await withoutInterruption(session, async (steady) => {
      const request = { choices: { copies, maxDisk, node, repair }, staged, recorded: [...recorded.values()] }
      const { added, placed } = await callStep(steady, receiver, 'plan', request)
      needsDiscard = false
      return { placed, isRecorded: await record(steady, recorded, added) }
    })
    const others = pods.filter((pod) => pod.node !== receiver.node)
    const outcome = await distribute(session, receiver, others, id, placed)
    reportImport(session.context, { ...outcome, placed, isRecorded }, options)
  } finally {
    // Staged names also expire by themselves.
    if (needsDiscard)
      await callStep({ ...session, tools: session.tools.uninterruptible() }, receiver, 'discard', {
        id,
      }).catch(() => {})
  }
}

/** @throws StarlingError USAGE */
function checkArguments(paths: readonly string[], { repair, copies, maxDisk }: ClusterImportOptions): void {
  if ((paths.length === 0) === (repair === undefined))
    throw new StarlingError('USAGE', 'import needs either archives or --repair', {
      hint: `for example ${pipeExample}`,
    })
  if (repair === true && (copies ?? maxDisk) !== undefined)
    throw new StarlingError('USAGE', '--copies and --max-disk need an image after --repair', {
      hint: 'for example --repair app:dev --copies 3',
    })
}

/** @throws StarlingError USAGE, NOT_FOUND */
function inspectArchive(path: string): Archive {
  if (path === '-' && isatty(0))
    throw new StarlingError('USAGE', 'standard input is a terminal', { hint: `use: ${pipeExample}` })
  if (path === '-') return { path, sizeBytes: 0 }
  const stats = ignoreErrors(() => {
    accessSync(path, constants.R_OK)
    return statSync(path)
  })
  if (stats !== undefined && !stats.isDirectory()) return { path, sizeBytes: stats.isFile() ? stats.size : 0 }
  throw new StarlingError('NOT_FOUND', `cannot read the file ${path}`, {
    hint: 'to import an image by name, use: docker save IMAGE | kubectl starling import -',
  })
}

async function chooseReceiver(
  session: PluginSession,
  pods: readonly AgentPod[],
  archives: readonly Archive[],
  { node, maxDisk }: ClusterImportOptions,
): Promise<AgentPod> {
  const pod = await choosePod(session, pods, node)
  if (archives.length === 0) return pod
  const sizeBytes = archives.reduce((sum, archive) => sum + archive.sizeBytes, 0)
  // This also rejects a pod of another version before kubectl sends an archive, after which it would hang.
  const proposed = await callStep(session, pod, 'choose-receiver', { sizeBytes, maxDisk })
  return (node ?? proposed.node ?? pod.node) === pod.node ? pod : choosePod(session, pods, proposed.node)
}

async function send(
  session: PluginSession,
  receiver: AgentPod,
  id: string,
  { path, sizeBytes }: Archive,
  { platform, name, maxDisk }: ClusterImportOptions,
): Promise<readonly NewBuild[]> {
  await using file = path === '-' ? undefined : await open(path)
  const label = file === undefined ? 'standard input' : path
  const archive = { fd: file?.fd ?? 0, label, sizeBytes }
  return (
    await callStep(session, receiver, 'receive', { id, path: label, platform, name, maxDisk }, { archive })
  ).staged
}

/** Declares the entries on the other nodes, and waits for the copies. */
async function distribute(
  session: PluginSession,
  receiver: AgentPod,
  others: readonly AgentPod[],
  id: string,
  placed: readonly PlacedBuild[],
) {
  const applying = callOnNodes(session, others, 'apply', { placed }).then(({ results, missed }) => {
    const failed = [...results].flatMap(([node, { failure }]) =>
      failure === undefined ? [] : { node, failure },
    )
    for (const { failure } of failed) note(session, failure)
    return { applied: results, missed: [...missed, ...failed.map(({ node }) => node)].sort() }
  })
  const request = applying.then(({ missed }) => ({ id, placed, missed }))
  try {
    const [applied, finished] = await Promise.all([
      applying,
      callStep(session, receiver, 'finish', request),
      request,
    ])
    return { ...applied, ...finished }
  } catch (error) {
    if (session.tools.isInterrupted)
      note(session, `the nodes continue the import; see ${advice.plugin('imports')}`)
    throw error
  }
}
