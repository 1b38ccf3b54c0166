import { isBuild, sourceOf } from '../../../base/archive/import-entries.ts'
import type { PullRecord, TrackedRequest } from '../../../mirror/activity/pull-record.ts'
import type { ImportReconciler } from './reconciler.ts'

type Imports = Pick<ImportReconciler, 'buildOf' | 'entries' | 'storing'>

/** Recognizes the local pulls of imports, which save no registry traffic. */
export class ImportRequests {
  readonly #imports: Imports
  readonly #pulls = new WeakSet<PullRecord>()

  constructor(imports: Imports) {
    this.#imports = imports
  }

  /** Call it for every request, because only the first request of a pull names the image. */
  has({ report, pull, part }: TrackedRequest): boolean {
    const imports = this.#imports
    if (pull === undefined || part === undefined || imports.entries().length === 0) return false
    const { registry, repository } = pull
    const storing = imports.storing()
    const source = storing && sourceOf(storing)
    if (source?.repository === repository && source.registry === registry) this.#pulls.add(pull)
    else if (part.kind === 'manifests' && report.method === 'HEAD') {
      const isDeclared =
        imports.buildOf(`${registry}/${repository}:${part.target}`) !== undefined ||
        imports.entries().some((one) => isBuild(one) && one.digest === part.target)
      if (isDeclared && report.status < 400) this.#pulls.add(pull)
      else this.#pulls.delete(pull)
    }
    return this.#pulls.has(pull)
  }
}
