import { spawn } from 'node:child_process'
import { starlingBin } from '../../support/starling-program.ts'

export interface CliRun {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/** Runs `starling` in a child process. */
export function runCli(...args: string[]): Promise<CliRun> {
  return runCliWith({}, ...args)
}

/** Runs `starling` with additional environment variables or another working directory. */
export function runCliWith(
  options: { readonly env?: NodeJS.ProcessEnv; readonly cwd?: string },
  ...args: string[]
): Promise<CliRun> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [starlingBin, ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
      cwd: options.cwd,
      env: { ...process.env, ...options.env },
    })
    let stdout = ''
    let stderr = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      stdout += text
    })
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr += text
    })
    child.once('error', reject)
    child.once('close', (code) => resolve({ code, stdout, stderr }))
  })
}
