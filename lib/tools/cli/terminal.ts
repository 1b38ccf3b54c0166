import { styleText } from 'node:util'

export type Paint = 'red' | 'yellow' | 'green' | 'bold' | 'dim'

/** Returns the terminal width, or Infinity if standard output is a file or pipe. */
export function terminalWidth(): number {
  const { isTTY, columns } = process.stdout
  return isTTY && columns > 0 ? columns : Number.POSITIVE_INFINITY
}

/** Whether the stream is a terminal that supports cursor movement. */
export function canRewrite(stream: { readonly isTTY?: boolean }): boolean {
  return stream.isTTY === true && process.env.TERM !== 'dumb'
}

/** Colours text on a terminal, unless `NO_COLOR` or `TERM=dumb` is set. */
export function painted(paint: Paint | undefined, text: string): string {
  return paint === undefined ? text : styleText(paint, text, { stream: process.stdout })
}
