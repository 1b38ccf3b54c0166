import type { SpreadView } from '../../base/core/spread.ts'
import { formatSize } from '../../base/core/units.ts'
import type { CliContext } from './context.ts'
import { formatTable, printable, shortDigest } from './output.ts'
import { canRewrite, type Paint } from './terminal.ts'

const paints: Readonly<Partial<Record<string, Paint>>> = { failed: 'red', down: 'yellow', done: 'green' }
const stateColumn = 2

/** One row per node, followed by each image's digest. */
export function spreadText(view: SpreadView): string {
  const images = view.images.map(({ name, digest, reason, warning }) => {
    const what = digest === null ? '' : ` is ${shortDigest(digest)}`
    const detail = reason ?? (warning === undefined ? null : `warning: ${warning}`)
    return `${printable(`${name}${what}${detail === null ? '' : `: ${detail}`}`)}\n`
  })
  return `${nodesText(view, view.nodes)}${images.join('')}`
}

function nodesText({ images }: SpreadView, nodes: SpreadView['nodes']): string {
  const rows = nodes.map((node) => [
    node.name,
    node.zone,
    node.state,
    `${node.images} of ${images.length}`,
    node.sizeBytes === null ? '' : `${formatSize(node.bytes)} of ${formatSize(node.sizeBytes)}`,
    node.bytesPerSecond === 0 ? '' : `${formatSize(node.bytesPerSecond)}/s`,
    node.reason ?? '',
  ])
  const paint = (cell: string, column: number) => (column === stateColumn ? paints[cell] : undefined)
  return formatTable(['node', 'zone', 'state', 'images', 'bytes', 'rate', 'reason'], rows, {
    wrap: true,
    paint,
  })
}

/** Redraws the table on a terminal. In other output, such as a CI log, prints one line when a node finishes. */
export function createSpreadProgress(context: CliContext) {
  const terminal = canRewrite(process.stderr)
  const printed = new Set<string>()
  let drawn = 0
  const clear = () => {
    if (drawn > 0) process.stderr.write(`\u001b[${drawn}A\u001b[J`)
    drawn = 0
  }
  const printProgress = ({ nodes }: SpreadView) => {
    for (const { name, peerId, state, reason } of nodes) {
      if (printed.has(peerId) || (state !== 'done' && state !== 'failed')) continue
      printed.add(peerId)
      context.note(printable(`${name}: ${state}${reason === null ? '' : `: ${reason}`}`))
    }
  }
  return {
    show(view: SpreadView): void {
      if (!terminal) {
        printProgress(view)
        return
      }
      const maxRows = Math.max(1, process.stderr.rows - 3)
      const active = view.nodes.filter(({ state }) => state === 'pulling' || state === 'failed')
      const text = nodesText(view, active.slice(0, maxRows))
      const done = view.nodes.filter(({ state }) => state === 'done').length
      clear()
      const lines = text.trimEnd().split('\n').slice(0, maxRows)
      process.stderr.write(`${lines.join('\n')}\n${done} of ${view.nodes.length} nodes are done\n`)
      drawn = lines.length + 1
    },
    end(view: SpreadView): void {
      clear()
      if (!terminal) printProgress(view)
    },
  }
}
