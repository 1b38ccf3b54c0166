import { isBuild, maxImports, sourceOf } from '../../../base/archive/import-entries.ts'
import { evictOldest } from '../../../base/core/bounded.ts'
import type { RequestReport } from '../../../base/core/lookup.ts'
import type { ImportReconciler } from './reconciler.ts'

type Imports = Pick<ImportReconciler, 'buildOf' | 'entries' | 'storing'>

/** Recognizes the local requests for imports, which save no registry traffic. A blob belongs to the last pull of its repository. */
export class ImportRequests {
  readonly #imports: Imports
  /** The repositories whose last pull was of an import. */
  readonly #repositories = new Set<string>()

  constructor(imports: Imports) {
    this.#imports = imports
  }

  /** Call it for every request, because it also notes the start of each pull. */
  has(report: RequestReport): boolean {
    const imports = this.#imports
    const request = report.fromPeer || imports.entries().length === 0 ? undefined : report.content
    if (request === undefined) return false
    const { repository, kind, target } = request
    const name = `${report.registry}/${repository}`
    const storing = imports.storing()
    const source = storing && sourceOf(storing)
    if (source?.repository === repository && source.registry === report.registry) this.#repositories.add(name)
    else if (kind === 'manifests' && report.method === 'HEAD') {
      const isDeclared =
        imports.buildOf(`${name}:${target}`) !== undefined ||
        imports.entries().some((one) => isBuild(one) && one.digest === target)
      if (isDeclared && report.status < 400) this.#repositories.add(name)
      else this.#repositories.delete(name)
    }
    evictOldest(this.#repositories, maxImports)
    return this.#repositories.has(name)
  }
}
