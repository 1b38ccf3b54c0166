import { constants } from 'node:os'

/** A full-screen terminal view that is redrawn until the user quits. */
export interface Screen {
  readonly rows: number
  /** Replaces the screen contents, dropping lines that do not fit. */
  draw(text: string): void
  /** Resolves with the exit code after q, Ctrl-C or a signal. */
  readonly ended: Promise<number>
  /** Restores the terminal. Safe to call more than once. */
  close(): void
}

/** Switches to the alternate screen buffer and hides the cursor. */
const enter = '\u001b[?1049h\u001b[?25l'
const leave = '\u001b[?25h\u001b[?1049l'
/** In raw mode, Ctrl-C and Ctrl-D arrive as ordinary input. */
const endKeys = ['q', 'Q', '\u0003', '\u0004']
const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** Takes over the terminal and switches standard input to raw mode. */
export function openScreen(): Screen {
  const { stdin, stdout } = process
  const ended = Promise.withResolvers<number>()
  let open = true
  const onKeys = (keys: Buffer) => {
    const typed = keys.toString('latin1')
    if (endKeys.some((key) => typed.includes(key))) ended.resolve(0)
  }
  const onSignal = (signal: (typeof signals)[number]) => ended.resolve(128 + constants.signals[signal])
  const close = () => {
    if (!open) return
    open = false
    stdout.write(leave)
    if (stdin.isTTY) stdin.setRawMode(false)
    stdin.off('data', onKeys).pause()
    for (const signal of signals) process.off(signal, onSignal)
    process.off('exit', close).off('uncaughtExceptionMonitor', close)
  }
  // Restore the terminal before Node.js prints a crash, so that the error stays visible.
  process.once('exit', close).once('uncaughtExceptionMonitor', close)
  for (const signal of signals) process.on(signal, onSignal)
  if (stdin.isTTY) {
    stdin.setRawMode(true)
    stdin.on('data', onKeys)
  }
  stdout.write(enter)
  return {
    get rows() {
      return stdout.rows
    },
    draw(text) {
      if (!open) return
      const lines = text.trimEnd().split('\n').slice(0, stdout.rows)
      stdout.write(`\u001b[H${lines.map((line) => `${line}\u001b[K`).join('\r\n')}\u001b[J`)
    },
    ended: ended.promise,
    close,
  }
}
