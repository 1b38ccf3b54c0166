import { Counter, Gauge, type Registry } from 'prom-client'

/**
 * Registers standard process metrics that are computed at scrape time. This avoids the timers and observers of
 * `collectDefaultMetrics`.
 */
export function registerProcessMetrics(registry: Registry): void {
  const gauge = (name: string, help: string, read: () => number) => {
    new Gauge({
      name,
      help,
      registers: [registry],
      collect() {
        this.set(read())
      },
    })
  }
  const startSeconds = Date.now() / 1000 - process.uptime()
  gauge('process_start_time_seconds', 'Process start as Unix time', () => startSeconds)
  new Counter({
    name: 'process_cpu_seconds_total',
    help: 'CPU time of all threads',
    registers: [registry],
    collect() {
      const { user, system } = process.cpuUsage()
      this.reset()
      this.inc((user + system) / 1e6)
    },
  })
  gauge('process_resident_memory_bytes', 'Resident memory', () => process.memoryUsage.rss())
  gauge('nodejs_heap_size_used_bytes', 'Heap used by the main thread', () => process.memoryUsage().heapUsed)
  gauge('nodejs_external_memory_bytes', 'Memory outside the heap', () => process.memoryUsage().external)
  gauge('nodejs_active_resources', 'Open handles and requests', () => process.getActiveResourcesInfo().length)
}
