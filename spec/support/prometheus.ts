import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { endOwned, startOwned } from './processes.ts'

/** Values for Grafana's query variables. */
const variables = { $__rate_interval: '20s', $__range: '5m', $job: '.*', $node: '.*' }

type Point = readonly [atSeconds: number, text: string]

export interface Prometheus extends AsyncDisposable {
  /** The current value of each series. @throws Error if the query fails */
  now(expr: string): Promise<number[]>
  /** All values since Prometheus started, two per second. @throws Error if the query fails at any of those times */
  history(expr: string): Promise<number[]>
}

/** Starts a Prometheus that scrapes one job every second. `discovery` has the job's keys for service discovery. */
export async function startPrometheus(
  dir: string,
  address: string,
  rulesFile: string,
  discovery: object,
): Promise<Prometheus> {
  const file = join(dir, 'prometheus.yaml')
  const global = { scrape_interval: '1s', evaluation_interval: '1s' }
  await writeFile(
    file,
    stringify({ global, rule_files: [rulesFile], scrape_configs: [{ job_name: 'starling', ...discovery }] }),
  )
  const flags = [
    `--config.file=${file}`,
    `--storage.tsdb.path=${join(dir, 'tsdb')}`,
    `--web.listen-address=${address}`,
  ]
  const child = startOwned('prometheus', flags, { stdio: 'ignore' })
  const start = new Date().toISOString()

  async function request(route: string, expr: string, more: object): Promise<number[]> {
    const query = Object.entries(variables).reduce(
      (text, [name, value]) => text.replaceAll(name, value),
      expr,
    )
    const response = await fetch(
      `http://${address}/api/v1/${route}?${new URLSearchParams({ query, ...more })}`,
    )
    const { error, data } = (await response.json()) as {
      error?: string
      data?: { result: { value: Point; values?: Point[] }[] }
    }
    if (data === undefined) throw new Error(`${query}: ${error}`)
    return data.result.flatMap(({ value, values = [value] }) => values.map(([, text]) => Number(text)))
  }

  return {
    now: (expr) => request('query', expr, {}),
    history: (expr) => request('query_range', expr, { start, end: new Date().toISOString(), step: '0.5' }),
    [Symbol.asyncDispose]: () => endOwned(child),
  }
}
