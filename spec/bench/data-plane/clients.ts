import { runOrFail } from '../../support/processes.ts'
import { findProgram } from '../../support/requirements.ts'

export interface ClientLoad {
  readonly url: string
  readonly tls: readonly string[]
  readonly clients: number
  /** The size of the blob. */
  readonly sizeBytes: number
  /** Bytes per request. If this is less than the blob's size, each client requests a separate range. */
  readonly shareBytes: number
  /** Requests per client. */
  readonly requestsEach: number
}

export interface LoadEnd {
  readonly seconds: number
  readonly bytes: number
  /** Time to first byte of each response. */
  readonly firstByteMs: readonly number[]
}

/**
 * Runs one curl with `clients` concurrent connections and discards the data.
 * @throws Error if a response is missing or has the wrong size
 */
export async function runClients(load: ClientLoad): Promise<LoadEnd> {
  const { url, tls, clients, sizeBytes, shareBytes, requestsEach } = load
  const curl = findProgram('curl')
  if (curl === undefined) throw new Error('curl is not installed')
  const common = [
    ...['silent', 'show-error', 'fail', 'http1.1', 'output = "/dev/null"'],
    // The mirror adapts its responses to containerd's version.
    'user-agent = "containerd/2.1.4"',
    'write-out = "%{size_download} %{time_pretransfer} %{time_starttransfer}\\n"',
    ...options(tls),
  ]
  const requests = Array.from({ length: clients * requestsEach }, (_, index) => {
    const start = (index % clients) * shareBytes
    const range = shareBytes === sizeBytes ? [] : [`range = "${start}-${start + shareBytes - 1}"`]
    return [...common, ...range, `url = "${url}"`].join('\n')
  })
  const startedMs = performance.now()
  const { stdout } = await runOrFail(
    curl,
    ['--parallel', '--parallel-immediate', '--parallel-max', String(clients), '--config', '-'],
    { input: `${requests.join('\nnext\n')}\n` },
  )
  const seconds = (performance.now() - startedMs) / 1000
  const ends = stdout
    .trim()
    .split('\n')
    .map((line) => line.split(' ').map(Number))
  const wrong = ends.find(([bytes]) => bytes !== shareBytes)
  if (ends.length !== requests.length || wrong !== undefined) {
    throw new Error(`${url}: ${ends.length} responses, one with ${wrong?.[0]} instead of ${shareBytes} bytes`)
  }
  return {
    seconds,
    bytes: ends.length * shareBytes,
    firstByteMs: ends.map(([, before = 0, first = 0]) => (first - before) * 1000),
  }
}

/** Converts command-line options to lines of a curl configuration file. */
function options(args: readonly string[]): string[] {
  const lines: string[] = []
  for (let index = 0; index < args.length; index++) {
    const name = (args[index] ?? '').slice(2)
    const value = args[index + 1]
    if (value === undefined || value.startsWith('--')) lines.push(name)
    else {
      lines.push(`${name} = "${value}"`)
      index++
    }
  }
  return lines
}
