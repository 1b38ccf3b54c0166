import type { Rng } from '../../../lib/core/ports.ts'
import {
  baseOf,
  type Copy,
  type Credentials,
  homeOf,
  images,
  type Model,
  type Part,
  type RegistryState,
} from './model.ts'

export const nodeCount = 3

export type Step =
  | (Copy & { readonly type: 'pull'; readonly credentials: Credentials; readonly isByDigest: boolean })
  /** `damage` deletes the top layer's blob, as `discard_unpacked_layers` does. */
  | (Copy & { readonly type: 'import' | 'remove' | 'damage' })
  | (Copy & { readonly type: 'tag'; readonly as: string })
  /** A request for a digest under a repository whose manifests need not list it. */
  | (Copy & { readonly type: 'read'; readonly part: Part })
  | { readonly type: 'restart'; readonly node: number }
  | { readonly type: 'registry'; readonly state: RegistryState }

const weights = {
  pull: 11,
  remove: 4,
  import: 2,
  tag: 1,
  read: 2,
  registry: 2,
  restart: 1,
  damage: 1,
} as const
const types = Object.entries(weights).flatMap(([type, weight]) => Array(weight).fill(type) as Step['type'][])
const localRepositories = ['debug/copy', 'team/copy']

/** Yields steps without end. Each depends on the model's state, so the caller must apply it before taking the next. */
export function* randomSteps(model: Model, rng: Rng): Generator<Step> {
  const pick = <T>(choices: readonly T[]) => choices[Math.floor(rng.next() * choices.length)] as T
  // The images of one base interact, so most of a history stays with them.
  const base = pick([0, 1])
  const all = [...images.keys()]
  const related = all.filter((image) => baseOf(image) === base)
  for (;;) {
    const [type, node] = [pick(types), Math.floor(rng.next() * nodeCount)]
    const holding = model.held.length > 0 ? pick(model.held) : undefined
    const held = holding && { node: holding.node, repository: holding.repository, image: holding.image }
    const image = pick(rng.next() < 0.9 ? related : all)
    const copy = { node, repository: homeOf(image), image }
    if (type === 'registry') {
      const failures = ['locked', 'refusing', 'failing', 'failing', 'unreachable'] as const
      yield { type, state: model.state === 'up' ? pick(failures) : 'up' }
    } else if (type === 'pull') {
      const isHeld = held !== undefined && rng.next() < 0.5
      const target = isHeld ? { ...held, node } : { ...copy, node: pick([node, held?.node ?? node]) }
      const credentials = pick<Credentials>(
        isHeld ? ['right', 'wrong', 'none', 'none'] : ['right', 'right', 'right', 'none'],
      )
      yield {
        type,
        ...target,
        credentials,
        isByDigest: rng.next() < 0.2 && model.namesOn(target).length === 0,
      }
    } else if (type === 'import')
      yield { type, ...copy, repository: pick([copy.repository, ...localRepositories]) }
    else if (held === undefined) continue
    else if (type === 'restart') yield { type, node }
    else if (type === 'read') {
      const repository = pick(['open/other', 'team/other', copy.repository])
      yield { type, ...held, node, repository, part: pick(['base', 'top', 'config', 'manifest'] as const) }
    } else if (type !== 'tag') yield { type, ...held }
    else {
      const as = pick(localRepositories)
      if (holding?.hasTag && !model.find({ ...held, repository: as })) yield { type, ...held, as }
    }
  }
}
