import type { Command } from 'commander'
import type { ExplainView, TransferView } from '../../../base/core/activity-view.ts'
import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { formatSize } from '../../../base/core/units.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { integerIn } from '../option-values.ts'
import {
  formatFacts,
  formatTable,
  listSome,
  type OutputFormat,
  outputOption,
  print,
  shortDigest,
} from '../output.ts'
import { type RecentPull, recentPulls, withDiagnoses } from '../recent-pulls.ts'
import type { Paint } from '../terminal.ts'

interface Options extends NodeOptions {
  readonly output: OutputFormat
  readonly last?: number | true
}

const defaultPullCount = 10
const maxParts = 40
const maxRequests = 10

const stepNames: Readonly<Record<ExplainView['steps'][number]['step'], string>> = {
  hosts: 'containerd',
  rule: 'rule',
  tag: 'tag',
  content: 'content',
  order: 'peer order',
  fallback: 'fallback',
}
/** Uses the same verdict names as `starling check`. */
const verdicts = { good: 'ok', warning: 'warning', bad: 'wrong' } as const
const paints: Readonly<Record<string, Paint>> = { ok: 'green', warning: 'yellow', wrong: 'red' }

/** `starling explain` */
export function addExplainCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('explain'))
    .description(
      'Show each step that a pull on this node would take, or explain how the sources of recent pulls were chosen.',
    )
    .argument('[reference]', 'image reference or digest')
    .option(
      '--last [count]',
      `explain the most recent pulls on this node (default: ${defaultPullCount})`,
      integerIn(1, 1000),
    )
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling explain docker.io/library/alpine:3.20', 'Predict the source of an image'],
        ['starling explain --last', 'Find out why recent pulls used the upstream registry'],
      ),
    )
    .action(async (reference: string | undefined, { last, ...options }: Options) => {
      if ((reference === undefined) === (last === undefined)) {
        const hint = `for example ${advice.command('explain docker.io/library/alpine:3.20')}, or ${advice.command('explain --last')}`
        throw new StarlingError('USAGE', 'specify either an image or --last', { hint })
      }
      const node = await findNode(options)
      if (reference !== undefined) {
        print(context, options.output, await node.explain(reference), explainText)
        return
      }
      const { running, recent } = await node.transfers()
      const pulls = recentPulls([...running, ...recent]).slice(0, last === true ? defaultPullCount : last)
      print(context, options.output, await withDiagnoses(pulls, node), pullsText)
    })
}

function explainText({ query, digest, verdict, fix, steps, content, last }: ExplainView): string {
  const facts = formatFacts([
    ['query', query],
    ['digest', digest ?? 'unknown'],
    ['verdict', verdict],
    ['fix', fix ?? []],
  ])
  const stepRows = steps.map(({ step, state, text }) => [stepNames[step] ?? step, verdicts[state], text])
  const parts = content
    .slice(0, maxParts)
    .map((part) => [
      part.kind,
      shortDigest(part.digest),
      part.sizeBytes === null ? '?' : formatSize(part.sizeBytes),
      part.here ? 'yes' : 'no',
      String(part.holdersCount),
      part.holdersCount === 0 ? '-' : listSome(part.holders),
    ])
  const more = content.length - parts.length
  const requests = last
    .slice(0, maxRequests)
    .map((request) => [
      request.startedAt,
      request.target.includes(':') ? shortDigest(request.target) : request.target,
      whereFrom(request),
      request.reason,
    ])
  const tables = [
    formatTable(['step', 'verdict', 'detail'], stepRows, {
      wrap: true,
      paint: (cell, column) => (column === 1 ? paints[cell] : undefined),
    }),
    ...(parts.length === 0
      ? []
      : [
          `${formatTable(['type', 'digest', 'size', 'local', 'peers', 'held by'], parts)}${more > 0 ? `and ${more} more\n` : ''}`,
        ]),
    ...(requests.length === 0
      ? []
      : [formatTable(['recent requests', 'target', 'source', 'reason'], requests, { wrap: true })]),
  ]
  return [facts, ...tables].join('\n')
}

function whereFrom({ state, source, from }: Pick<TransferView, 'state' | 'source' | 'from'>): string {
  if (state === 'missed') return 'the registry'
  if (from.length > 0) return listSome(from)
  return source === 'local' || source === 'memory' ? 'this node' : '-'
}

function pullsText(pulls: readonly RecentPull[]): string {
  if (pulls.length === 0) return 'no pulls have used this node since it started\n'
  const rows = pulls.map((pull) => [
    pull.startedAt,
    pull.image,
    pull.result,
    pull.missed > 0 && pull.registryBytes === null && pull.bytes === 0
      ? '?'
      : formatSize(pull.bytes + (pull.registryBytes ?? 0)),
    sourcesOf(pull),
    reasonOf(pull),
  ])
  const table = formatTable(['started', 'image', 'result', 'size', 'source', 'reason'], rows, {
    wrap: true,
    paint: (cell) => (cell === 'incomplete' ? 'red' : undefined),
  })
  const note = '\nincomplete: the pull failed, or containerd is still downloading or unpacking\n'
  return pulls.some(({ result }) => result === 'incomplete') ? table + note : table
}

function reasonOf({ missed, reason, tagReason, registryProblem }: RecentPull): string {
  const routing = missed > 0 ? reason : (tagReason ?? reason)
  return registryProblem === null ? routing : `${routing}; ${registryProblem}`
}

function sourcesOf({ from, parts, missed, bytes, tagReason }: RecentPull): string {
  if (missed === parts) return 'the registry'
  const nodes = from.length > 0 ? listSome(from) : bytes > 0 ? 'this node' : '-'
  if (missed > 0) return `${nodes}; ${missed} of ${parts} parts from the registry`
  return tagReason === null ? nodes : `${nodes}; tag resolved by the registry`
}
