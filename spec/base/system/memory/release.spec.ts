import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, it } from 'node:test'
import { eventually } from '../../../support/eventually.ts'
import { endBy, startOwned } from '../../../support/processes.ts'

interface Line {
  readonly burstBytes?: number
  readonly anonymousBytes?: number
  readonly trimmed?: boolean
}

const timeoutMs = 60_000

/** Runs the child until one of its releases satisfies `isWanted`. Returns what it wrote to standard error. */
async function releaseUntil(args: readonly string[], isWanted: (line: Line, burstBytes: number) => boolean) {
  const child = startOwned(process.execPath, [join(import.meta.dirname, 'releasing-child.ts'), ...args], {
    stdio: 'pipe',
  })
  const lines: Line[] = []
  let errors = ''
  if (child.stdout) createInterface(child.stdout).on('line', (line) => lines.push(JSON.parse(line)))
  child.stderr?.on('data', (text) => {
    errors += text
  })
  try {
    const burstBytes = await eventually(() => lines.find((line) => line.burstBytes)?.burstBytes, {
      timeoutMs,
    })
    child.stdin?.write('\n')
    await eventually(() => lines.some((line) => isWanted(line, burstBytes)), { timeoutMs })
    return errors
  } finally {
    await endBy(child, 'SIGKILL')
  }
}

describe('a quiet process', { concurrency: true }, () => {
  it("returns a worker's garbage to the kernel, without a warning in its log", async () => {
    const hasShrunk = ({ anonymousBytes, trimmed }: Line, burstBytes: number) =>
      trimmed === true && anonymousBytes !== undefined && anonymousBytes < burstBytes - 32 * 2 ** 20
    assert.equal(await releaseUntil([], hasShrunk), '')
  })

  it('keeps working without node:ffi', async () => {
    assert.equal(await releaseUntil(['no-ffi'], ({ trimmed }) => trimmed === false), '')
  })
})
