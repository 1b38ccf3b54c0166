// Presents the state of kept images in `status` and the metrics.

import { advice } from '../../base/core/advice.ts'
import { nameOfImage } from '../../base/core/cluster.ts'
import {
  defaultCopyLimit,
  type KeptImage,
  type LossCause,
  type Shortage,
  shortages,
} from '../../base/core/kept-image.ts'
import type { KeepView } from '../../base/core/ops-view.ts'
import type { Metrics } from '../../base/core/ports.ts'
import { type Problem, problem, problemsOf } from '../../base/core/problems.ts'
import { missingLayersFix } from '../../base/core/repair.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { Loss, LostBuild } from '../copies/lost-images.ts'
import type { BacklogState } from './backlog.ts'
import type { LocalBuild } from './plan/local-images.ts'
import type { KeepTerms } from './plan/policy.ts'

const maxListed = 100

/** An image that lacks a copy, and whose next keeper this node has to find. */
export interface ShortImage {
  readonly image: KeptImage
  readonly terms: KeepTerms
  readonly copies: number
  /** Undefined during the first search. */
  readonly shortage: Shortage | undefined
}

export interface KeepState {
  readonly copies: number
  readonly usedBytes: number
  readonly budgetBytes: number
  /** The disk is so full that the node deletes copies. */
  readonly isDiskShort?: boolean
  readonly short: readonly ShortImage[]
  /** The private copies that the node has no space to mask. */
  readonly exposed?: readonly KeptImage[]
  readonly lost?: readonly Loss[]
  /** The builds that containers of this node have used, and that it does not offer to peers. */
  readonly unshared?: readonly LocalBuild[]
  /** See `Losses.vanished`. */
  readonly vanished?: readonly LostBuild[]
  readonly backlog?: BacklogState
  readonly failures?: readonly Problem[]
}

const off: KeepState = { copies: 0, usedBytes: 0, budgetBytes: 0, short: [] }

type Explanation = readonly [cause: string, fix: string]

/** A peer may have another limit than this node, and a loss may be older than the setting. */
const copyLimit = `its limit of copies (${defaultCopyLimit} by default)`
const copyLimitFix = () =>
  `shorten ${advice.key('keepUsed.period')}, list CI builds in ${advice.key('keepUsed.exclude')}, add nodes, or raise keepUsed.maxPerNode on the nodes at the limit`

const shortageTexts = (name: string): Record<Exclude<Shortage, 'other-zones'>, Explanation> => ({
  'no-space': [
    'no further node has space',
    `raise keepUsed.budget or ${advice.key('keepBudget')}, or free disk space`,
  ],
  'copy-limit': [`every further node is at ${copyLimit}`, copyLimitFix()],
  incomplete: ['no node has all layers', `while the registry is up, ${missingLayersFix(name)}`],
  'no-node': ['no further node accepts a copy', `add nodes, or lower the copies in ${advice.key('keep')}`],
})

const lossTexts = (): Record<LossCause, Explanation> => ({
  displaced: ['other images needed the space', `raise keepUsed.budget or ${advice.key('keepBudget')}`],
  'no-space': ['the disk or the budget was full', 'free disk space, or raise the budget'],
  'copy-limit': [`the node was at ${copyLimit}`, copyLimitFix()],
  'nodes-gone': ['every keeper is down', `restart the keepers, or raise ${advice.key('keepUsed.copies')}`],
})

const nameOf = ({ image }: Pick<ShortImage, 'image'>) =>
  nameOfImage({ ...image, tag: image.tags[0]?.tag ?? '' })

export function keepView(node: string, state: KeepState | undefined): KeepView | undefined {
  if (state === undefined) return undefined
  const { short, lost = [], copies, usedBytes, budgetBytes } = state
  const missing = short.flatMap((one) =>
    one.shortage === undefined
      ? []
      : { reference: nameOf(one), copies: one.copies, wanted: one.terms.copies, reason: one.shortage },
  )
  return {
    by: node,
    short: short.length,
    copies,
    usedBytes,
    budgetBytes,
    waiting: state.backlog?.waiting ?? 0,
    missed: state.backlog?.missed ?? 0,
    missing: missing.slice(0, maxListed),
    lost: lost.map((one) => ({
      reference: nameOfImage(one),
      digest: one.digest,
      reason: one.cause,
      at: new Date(one.atMs).toISOString(),
    })),
  }
}

export function keepProblems({
  short,
  lost = [],
  exposed = [],
  backlog,
  failures = [],
}: KeepState = off): Problem[] {
  const losses = [...Map.groupBy(lost, ({ cause }) => cause)].map(([cause, images]) => {
    // The tag may name a newer build, which still has its copies.
    const names = images.map((one) => nameOfImage(one) + (one.tag && ` (${one.digest.slice(7, 19)})`))
    const builds = images.slice(0, 3).map((one) => `${one.registry}/${one.repository}@${one.digest}`)
    const otherwise = `to accept the loss, run ${advice.command(`remove ${builds.join(' ')}`)}`
    const [reason, fix] = lossTexts()[cause]
    return problem(
      'LAST_COPY_LOST',
      `no kept copy is left of ${someOf(names, 3)}: ${reason}`,
      `${fix}; then use the image again, or ${otherwise}`,
    )
  })
  const names = someOf(
    exposed.map((image) => nameOf({ image })),
    3,
  )
  const exposure = `pods on this node can read the private copy of ${names}, because it cannot be hidden; it moves to another node, or is deleted within minutes`
  return [
    ...(exposed.length > 0 ? [problem('PRIVATE_COPY_EXPOSED', exposure)] : []),
    ...failures,
    ...losses,
    ...shortageProblems(short),
    ...(backlog ? backlogProblems(backlog, short) : []),
  ]
}

/** An image for which no node was found has its own problem. */
function backlogProblems({ overdue, missed, lastMissed }: BacklogState, short: readonly ShortImage[]) {
  const refused = new Set(short.flatMap(({ image, shortage }) => (shortage ? image.digest : [])))
  const names = overdue.flatMap((image) => (refused.has(image.digest) ? [] : nameOf({ image })))
  return problemsOf(
    'KEEPING_BEHIND',
    names.length > 0 ? `the first kept copy of ${someOf(names, 3)} has been pending for minutes` : undefined,
    lastMissed &&
      `${nameOf({ image: lastMissed })} was deleted before its first kept copy (${missed} in total since the start)`,
  )
}

/** A cluster or a zone with fewer nodes than the default number of copies has no problem. */
function shortageProblems(short: readonly ShortImage[]): Problem[] {
  const reported = short.filter(({ shortage, terms }) => shortage !== 'no-node' || terms.reason === 'rule')
  return [...Map.groupBy(reported, ({ shortage }) => shortage)].flatMap(([shortage, images]) => {
    if (shortage === undefined || shortage === 'other-zones') return []
    const names = images.map(nameOf)
    const [reason, fix] = shortageTexts(names[0] ?? '')[shortage]
    return problem('COPIES_MISSING', `too few kept copies of ${someOf(names, 3)}: ${reason}`, fix)
  })
}

export function setKeepMetrics(metrics: Metrics, state: KeepState = off): void {
  metrics.set('starling_kept_copies', state.copies)
  metrics.set('starling_kept_bytes', state.usedBytes)
  metrics.set('starling_kept_budget_bytes', state.budgetBytes)
  metrics.set('starling_kept_waiting_images', state.backlog?.waiting ?? 0)
  for (const reason of shortages) {
    const { length } = state.short.filter(({ shortage }) => shortage === reason)
    metrics.set('starling_kept_short_images', length, { reason })
  }
}
