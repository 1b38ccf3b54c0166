import type { Build, Tag } from './steps.ts'

interface Name extends Tag, Build {
  readonly node: number
  /** The step at which the registry served the build, or an operator imported it. 0 for a preloaded archive. */
  readonly time: number
}

/** Stands for the nodes with a kept copy, which garbage collection does not touch. */
export const keepers = -1

export const sameTag = (a: Tag, b: Tag) => a.repository === b.repository && a.tag === b.tag

/** The build that each node has under each tag, and the order of those builds. */
export class HeldTags {
  #names: Name[] = []
  #time = 0
  /** Every build that the registry has served under a tag, in order. */
  readonly #served: (Tag & Build)[] = []

  on(node: number, tag: Tag): number | undefined {
    return this.#names.find((name) => name.node === node && sameTag(name, tag))?.build
  }

  all(): { name: Tag; builds: number[]; served: number }[] {
    return this.#names.map((name) => ({
      name,
      served: this.newest(name) ?? name.build,
      builds: this.#names.flatMap((one) => (sameTag(one, name) ? one.build : [])),
    }))
  }

  /** The one right build in an outage. */
  newest(tag: Tag): number | undefined {
    return this.#names.filter((name) => sameTag(name, tag)).sort((a, b) => b.time - a.time)[0]?.build
  }

  /** Unlike `newest`, it includes the builds that have lost the tag. */
  newestAmong(tag: Tag, builds: readonly number[]): number | undefined {
    return this.#served.findLast((one) => sameTag(one, tag) && builds.includes(one.build))?.build
  }

  /** A copy from a `peer` is as old as the peer's. */
  set(
    node: number,
    { repository, tag }: Tag,
    build: number,
    from: 'registry' | 'peer' | 'hotfix' | 'preload',
  ): void {
    const name = { repository, tag }
    if ((from === 'peer' || from === 'preload') && this.on(node, name) === build) return
    const times = this.#names.flatMap((one) => (sameTag(one, name) && one.build === build ? one.time : []))
    const time = from === 'peer' ? Math.max(0, ...times) : from === 'preload' ? 0 : ++this.#time
    if (from === 'registry') this.#served.push({ ...name, build })
    this.delete((one) => one.node === node && sameTag(one, name))
    this.#names.push({ ...name, node, build, time })
  }

  /** Kept copies have a tag only for the newest build that has run. */
  keep(tag: Tag): void {
    const [newest] = this.#names.filter((name) => sameTag(name, tag)).sort((a, b) => b.time - a.time)
    this.delete((name) => name.node === keepers && sameTag(name, tag))
    if (newest !== undefined) this.#names.push({ ...newest, node: keepers })
  }

  delete(matches: (name: Name) => boolean): void {
    this.#names = this.#names.filter((name) => !matches(name))
  }
}
