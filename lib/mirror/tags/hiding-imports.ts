import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { type Problem, problemsOf } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import type { ClusterBuilds } from './cluster-builds.ts'
import type { OwnNote } from './notes-file.ts'
import type { TagNotes } from './tag-notes.ts'
import { nameOf, type TagPulls } from './tag-pulls.ts'

/** A registry gets about one request in this time from a node, however many imports that has. */
const intervalMs = 30_000
const maxImports = 256

export interface HidingImportsOptions {
  readonly notes: Pick<TagNotes, 'of' | 'foreignImports'>
  readonly builds: Pick<ClusterBuilds, 'imports'>
  readonly pulls: Pick<TagPulls, 'last'>
  /** Never rejects. */
  readonly check: (name: TagName) => Promise<TagCheck>
  readonly clock: Clock
}

/** Finds this node's `ctr` imports that hide another build in the registry. Such a hotfix is easily forgotten, and blocks every later push. */
export class HidingImports {
  readonly #options: HidingImportsOptions
  readonly #checks = createLru<string, { readonly atMs: number; result?: TagCheck | undefined }>(maxImports)

  constructor(options: HidingImportsOptions) {
    this.#options = options
  }

  /** Uses the last responses, and renews them in the background. */
  problems(): Problem[] {
    const { notes, builds } = this.#options
    const imports = notes
      .foreignImports()
      .filter((note) => builds.imports(note).includes(note.digest) && this.#wasPulled(note))
      .slice(0, maxImports)
    const names = imports
      .filter((note) => this.#hides(note, intervalMs * imports.length))
      .map(nameOf)
      .sort()
    const message = `the import of ${someOf(names, 3)} on this node hides another build in the registry from all nodes; to end that, run ctr -n k8s.io images rm ${names[0]}`
    return problemsOf('IMPORT_HIDES_TAG', names.length === 0 ? undefined : message)
  }

  /** The registry learns a name only if a pull without Starling would have sent it there. */
  #wasPulled(note: OwnNote): boolean {
    const { notes, pulls } = this.#options
    const isOfPull = notes
      .of(note)
      .some(({ kind, sequence }) => kind !== 'imported' && kind !== 'built' && sequence > 0)
    return isOfPull || this.#checks.has(nameOf(note)) || (note.replaced ?? pulls.last(note)) !== undefined
  }

  #hides(note: OwnNote, validMs: number): boolean {
    const { notes, check, clock } = this.#options
    const { atMs = Number.NEGATIVE_INFINITY, result } = this.#checks.get(nameOf(note)) ?? {}
    if (clock.monotonicMs() - atMs > validMs) {
      const entry = { atMs: clock.monotonicMs(), result }
      this.#checks.set(nameOf(note), entry)
      void check(note).then((next) => {
        entry.result = next
      })
    }
    if (result?.state === 'served') return result.digest !== note.digest
    // Starling cannot see a private tag, so the builds that nodes have pulled stand in for it.
    const pulled = [note.replaced ?? [], notes.of(note)]
      .flat()
      .filter(({ kind }) => kind === 'served' || kind === 'found')
    const isPrivate = result?.state === 'refused' && result.refusedBy !== undefined
    return isPrivate && pulled.some(({ digest }) => digest !== note.digest)
  }
}
