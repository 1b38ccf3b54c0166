import type { Rng } from '../../../../lib/base/core/ports.ts'
import {
  baseOf,
  type Copy,
  type Credentials,
  type Forgery,
  homeOf,
  images,
  isBuild,
  type Model,
  ownerOf,
  type Part,
  type RegistryState,
  registryOf,
  type Variant,
} from './model.ts'

export const nodeCount = 3

export type Step =
  | (Copy & { readonly type: 'pull'; readonly credentials: Credentials; readonly isByDigest: boolean })
  /** `damage` deletes the top layer's blob, as `discard_unpacked_layers` does. */
  | (Copy & { readonly type: 'import' | 'remove' | 'damage' | 'build' | 'push' })
  /** During a `race`, the next node is still downloading the genuine image. */
  | (Forgery & { readonly type: 'forge' | 'race' })
  | (Variant & { readonly type: 'configure' })
  /** Starling is absent between `uninstall`, which needs empty stores, and `install`. */
  | { readonly type: 'uninstall' | 'install' | 'day' }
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
  build: 2,
  forge: 4,
  race: 2,
  day: 1,
  /** The visibility of the public repositories changes between two pulls. */
  relock: 1,
} as const
const types = Object.entries(weights).flatMap(
  ([type, weight]) => Array(weight).fill(type) as (keyof typeof weights)[],
)
const localRepositories = ['debug/copy', 'team/copy']

const pickWith =
  (rng: Rng) =>
  <T>(choices: readonly T[]) =>
    choices[Math.floor(rng.next() * choices.length)] as T
const copyOf = ({ node, repository, image }: Copy): Copy => ({ node, repository, image })

/** Each step depends on the model's state, so the caller must apply it before taking the next. */
export function* randomSteps(model: Model, rng: Rng, count: number): Generator<Step> {
  const sharesImports = rng.next() < 0.75 || model.mode !== 'credentials'
  yield { type: 'configure', sharesImports, disablesDefaultEndpoint: rng.next() < 0.3 }
  if (rng.next() < 0.25) {
    yield { type: 'uninstall' }
    yield* endlessSteps(model, rng, ['pull', 'pull', 'pull', 'import', 'tag', 'build']).take(6)
    yield { type: 'install' }
  }
  yield* endlessSteps(model, rng, types).take(count)
}

/** Most forgeries differ in one respect from a pull that may borrow the layer. */
function forgeryOf({ node, repository, image }: Copy, rng: Rng): Forgery {
  const registry = registryOf(image)
  const change = pickWith(rng)<Partial<Forgery>>([
    {},
    { part: 'config' },
    { part: 'foreign' },
    { registry: 1 - registry },
    { repository: 'dev/forged' },
    { repository: 'open/forged' },
  ])
  const owner = ownerOf(repository) === 'debug' ? 'team' : ownerOf(repository)
  return { node, image, registry, repository: `${owner}/forged`, part: 'top', ...change }
}

/** A node pulls an image in one state of the registry. After the change, it pulls a fresh copy, or a day passes, or a peer pulls. */
function* relock(model: Model, copy: Copy, rng: Rng): Generator<Step> {
  const pull = { type: 'pull', ...copy, credentials: 'right', isByDigest: false } as const
  const byPeer = { ...pull, node: (copy.node + 1) % nodeCount, credentials: 'none' } as const
  const opens = rng.next() < 0.5
  yield { type: 'registry', state: opens ? 'locked' : 'up' }
  yield pull
  if (!opens) for (const one of model.holders(copy)) yield { type: 'remove', ...copyOf(one) }
  yield { type: 'registry', state: opens ? 'up' : 'locked' }
  yield* opens ? [pickWith(rng)<Step>([{ type: 'day' }, byPeer])] : [pull, byPeer]
}

function* endlessSteps(model: Model, rng: Rng, choices: typeof types): Generator<Step> {
  const pick = pickWith(rng)
  // The images of one base interact, so most of a history stays with them.
  const base = pick([0, 1])
  const all = [...images.keys()].filter((image) => !isBuild(image))
  const build = images.findIndex((image) => image.isBuild && image.base === base)
  const related = all.filter((image) => baseOf(image) === base)
  for (;;) {
    const [type, node] = [pick(choices), Math.floor(rng.next() * nodeCount)]
    const holding = model.held.length > 0 ? pick(model.held) : undefined
    const held = holding && copyOf(holding)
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
    else if (type === 'relock') yield* relock(model, { node, repository: homeOf(base), image: base }, rng)
    else if (type === 'race') {
      const isNew = model.held.every((one) => one.image !== image)
      if (isNew && model.state === 'up') yield { type, ...forgeryOf(copy, rng) }
    } else if (type === 'build') {
      const builder = model.held.find((one) => one.isUnpushed)
      const name = { node, repository: homeOf(build), image: build }
      if (builder !== undefined) {
        // A peer often has a copy by the time of the push.
        if (rng.next() < 0.5)
          yield { type: 'pull', ...copyOf(builder), node, credentials: 'none', isByDigest: false }
        yield { type: 'push', ...copyOf(builder) }
      } else if (!model.wasBuilt(build)) yield { type, ...name }
    } else if (held === undefined) continue
    else if (type === 'day') yield { type }
    else if (type === 'forge') {
      const victim = { ...copyOf(pick(model.held.filter((one) => !model.mayServe(one))) ?? held), node }
      // Containerd itself gives any image the blobs that its node has.
      if (model.namesOn(victim).length === 0) yield { type, ...forgeryOf(victim, rng) }
    } else if (type === 'restart') yield { type, node }
    else if (type === 'read') {
      const repository = pick(['open/other', 'team/other', copy.repository])
      yield { type, ...held, node, repository, part: pick(['base', 'top', 'config', 'manifest'] as const) }
    } else if (type !== 'remove' && isBuild(held.image)) continue
    else if (type !== 'tag') yield { type, ...held }
    else {
      const as = pick(localRepositories)
      if (holding?.hasTag && !model.find({ ...held, repository: as })) yield { type, ...held, as }
    }
  }
}
