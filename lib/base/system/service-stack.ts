import { describeError } from '../core/errors.ts'
import type { Logger, Service } from '../core/ports.ts'

/** Tracks started services and stops them in reverse order. */
export class ServiceStack {
  readonly #log: Logger
  readonly #started: Pick<Service, 'stop'>[] = []

  constructor(log: Logger) {
    this.#log = log
  }

  /** Starts services in order. A service that fails to start is still stopped by `stop`. */
  async start(...services: readonly Service[]): Promise<void> {
    for (const service of services) {
      this.add(service)
      await service.start()
    }
  }

  /** Registers a service that is already running. */
  add(service: Pick<Service, 'stop'>): void {
    this.#started.push(service)
  }

  /** Stops all services. Errors are logged, never thrown. */
  async stop(): Promise<void> {
    for (const service of this.#started.splice(0).reverse()) {
      await service
        .stop()
        .catch((error) => this.#log.warn({ error: describeError(error) }, 'a service did not stop cleanly'))
    }
  }
}
