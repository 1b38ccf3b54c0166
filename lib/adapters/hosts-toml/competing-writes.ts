// Detects two conflicts with other writers of hosts.toml: an edit that Starling's next update discards, and a program that keeps
// replacing the generated file. Each update overwrites the evidence on disk, so the node keeps a history of each directory in memory.

import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { advice } from '../../base/core/advice.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import { hasLostEdit } from './folder-origin.ts'
import type { FoundFolder } from './hosts-lookup.ts'
import { lostEditFix } from './hosts-notes.ts'
import { fileName } from './hosts-toml.ts'
import { isK3sCertsDir, k3sHeader } from './k3s-rules.ts'
import { parseToml } from './toml-overlay.ts'

/**
 * If a program replaces a generated file twice within this time without changing a setting, it probably does so on a schedule. Puppet,
 * for example, runs every 30 minutes.
 */
const habitMs = 2 * 3_600_000
/**
 * A replacement that changes a setting may be an ordinary edit. Such replacements cause a warning only if this many happen within
 * `burstMs`.
 */
const burstCount = 10
const burstMs = 600_000
/** A warning lasts for three times the interval between the other program's writes, and at least this long. */
const minWarningMs = 60_000

interface History {
  /** The operator's text. */
  readonly text: string | undefined
  /** The last update has left a generated file. */
  readonly isGenerated: boolean
  /** The latest ones, oldest first. */
  readonly replacements: readonly { readonly atMs: number; readonly isRepeat: boolean }[]
  /** The content of registries.yaml at the time when an update discarded an edit. Undefined if no edit is lost. */
  readonly lostUnder: unknown
}

export class CompetingWrites {
  #certsDir = ''
  #histories = new Map<string, History>()

  /**
   * Call this before each update.
   * @param settings the content of registries.yaml. A change of it, or of the operator's lines, ends the warning about a discarded edit.
   * @param nowMs monotonic
   */
  observe(certsDir: string, current: readonly FoundFolder[], settings: unknown, nowMs: number): void {
    const before = certsDir === this.#certsDir ? this.#histories : new Map<string, History>()
    const generated = [...before].flatMap(([folder, { isGenerated }]) => (isGenerated ? folder : []))
    this.#certsDir = certsDir
    this.#histories = new Map()
    for (const folder of new Set([...current.map(({ folder }) => folder), ...generated])) {
      const [state, old] = [current.find((one) => one.folder === folder), before.get(folder)]
      const text = state?.original?.text
      const isGone = state?.isReplaced !== true || state.hosts === 'absent'
      // K3s and RKE2 replace or delete the files at each start.
      const isByK3s = text === undefined ? isK3sCertsDir(certsDir) : k3sHeader(text) !== ''
      const isRepeat = isDeepStrictEqual(parseToml(text ?? ''), parseToml(old?.text ?? ''))
      const added = old?.isGenerated && isGone && !isByK3s ? [{ atMs: nowMs, isRepeat }] : []
      const isStillLost = !isGone && text === old?.text && isDeepStrictEqual(old?.lostUnder, settings)
      this.#histories.set(folder, {
        text,
        isGenerated: false,
        replacements: [...(old?.replacements ?? []), ...added].slice(-burstCount),
        lostUnder: isStillLost || (state !== undefined && hasLostEdit(state)) ? settings : undefined,
      })
    }
  }

  /** Call this after an update that has succeeded, with the directories that have a generated file. */
  updated(folders: readonly string[]): void {
    for (const folder of folders) {
      const history = this.#histories.get(folder) ?? {
        text: undefined,
        replacements: [],
        lostUnder: undefined,
      }
      this.#histories.set(folder, { ...history, isGenerated: true })
    }
  }

  problems(nowMs: number): Problem[] {
    const filesWhere = (isAffected: (history: History) => boolean) =>
      someOf(
        [...this.#histories].flatMap(([folder, one]) =>
          isAffected(one) ? join(this.#certsDir, folder, fileName) : [],
        ),
        3,
      )
    const edited = filesWhere(({ lostUnder }) => lostUnder !== undefined)
    const replaced = filesWhere((history) => keepsBeingReplaced(history, nowMs))
    const lostCause = `an edit of ${edited} changed lines that Starling generates, and was discarded`
    const replacedCause = `another program keeps replacing ${replaced}, and pulls bypass the mirror until the next update`
    return [
      ...(edited
        ? [
            problem(
              'HOSTS_EDIT_DISCARDED',
              lostCause,
              `${lostEditFix()}; to dismiss this warning, ${advice.restart()}`,
            ),
          ]
        : []),
      ...(replaced ? [problem('HOSTS_REPLACED', replacedCause)] : []),
    ]
  }
}

function keepsBeingReplaced({ replacements }: History, nowMs: number): boolean {
  const lasts = (times: readonly { readonly atMs: number }[], count: number, withinMs: number) => {
    const [first, last] = [times.at(-count), times.at(-1)]
    if (first === undefined || last === undefined || last.atMs - first.atMs > withinMs) return false
    return nowMs - last.atMs < Math.max(minWarningMs, (3 * (last.atMs - first.atMs)) / (count - 1))
  }
  const repeats = replacements.filter(({ isRepeat }) => isRepeat)
  return lasts(repeats, 2, habitMs) || lasts(replacements, burstCount, burstMs)
}
