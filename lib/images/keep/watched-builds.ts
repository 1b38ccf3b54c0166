import { affects, type Changed } from '../../base/core/changes.ts'
import { isSameBlob } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { LostBuild } from '../copies/lost-images.ts'
import { marksRepository } from './plan/cluster.ts'

export interface Watched extends LostBuild {
  /** Its keepers, or else the nodes that use it. */
  nodes: readonly PeerId[]
  wasUnkept: boolean
}

/** The builds whose nodes a watcher follows, indexed so that a change of the catalog finds the few that it affects. */
export class WatchedBuilds {
  /** By `marksRepository`. */
  readonly #builds = new Map<string, readonly Watched[]>()
  /** For each repository, the `marksRepository` of its dropped builds. A mark does not name its build, so only this finds them again. */
  readonly #dropped = new Map<string, Set<string>>()

  /** Returns undefined if the build is watched already. */
  add({ registry, repository, tag, digest }: LostBuild): Watched | undefined {
    const others = this.#builds.get(marksRepository(digest)) ?? []
    const build = { registry, repository, tag, digest, nodes: [], wasUnkept: false }
    if (others.some((one) => isSameBlob(one, build))) return undefined

    this.#builds.set(marksRepository(digest), others.concat(build))
    return build
  }

  has(build: Watched): boolean {
    return this.#builds.get(marksRepository(build.digest))?.includes(build) === true
  }

  drop(build: Watched): void {
    const key = marksRepository(build.digest)
    const others = this.#builds.get(key)?.filter((one) => one !== build) ?? []
    if (others.length === 0) this.#builds.delete(key)
    else this.#builds.set(key, others)
    this.#dropped.set(build.repository, (this.#dropped.get(build.repository) ?? new Set<string>()).add(key))
  }

  /** The builds whose marks may have changed. */
  affectedBy(changed: Changed): Watched[] {
    return [...(changed ?? this.#builds.keys())].flatMap((key) => this.#builds.get(key) ?? [])
  }

  /** Returns the repositories that may have further builds to watch. The caller must add all of their builds. */
  takeRepositories(changed: Changed): Changed {
    const marked = [...this.#dropped].flatMap(([repository, keys]) =>
      affects(changed, [repository]) || !changed?.isDisjointFrom(keys) ? repository : [],
    )
    for (const repository of marked) this.#dropped.delete(repository)
    return changed?.union(new Set(marked))
  }
}
