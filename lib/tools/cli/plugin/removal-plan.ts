// The decisions of `kubectl starling remove`. Only the operator's arguments select an image, whatever a node reports.

import { type Entry, isBuild, mergeEntries } from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { isInRepository, parseReference } from '../../../base/core/reference.ts'
import { nextRevision } from '../../../images/import/desired/placement.ts'
import { digestsOf, planRemoval, selectedBy } from '../../../images/import/name-plan.ts'
import type { Holding } from '../../../images/import/remove.ts'
import { namesRepository, readBuildsArgument, readImageName } from '../image-arguments.ts'
import type { StepRequests } from './steps/protocol.ts'

/** The operator's arguments and options. */
export interface RemovalChoices {
  readonly args: readonly string[]
  readonly node?: string
  readonly allTags?: true
  readonly allBuilds?: true
  readonly keepImage?: true
}

export interface ImageRemoval {
  readonly image: string
  /** Those that the image has on any node. */
  readonly digests: readonly Digest[]
  readonly nodes: readonly string[]
  /** The nodes on which another tool has pinned it. */
  readonly kept: readonly string[]
  /** The files that would restore it. */
  readonly files: readonly { readonly node: string; readonly file: string }[]
  readonly isImport: boolean
  /** The removal ends the import, so that no node restores its copy. */
  readonly isEnded: boolean
  readonly isLastCopy: boolean
}

/** @throws StarlingError USAGE */
export function checkChoices({ args, allTags, allBuilds }: RemovalChoices): void {
  args.forEach(allBuilds ? readBuildsArgument : readImageName)
  const tagged = args.find((text) => !namesRepository(text))
  if (allTags && tagged !== undefined)
    throw new StarlingError('USAGE', `--all-tags requires a repository, but got ${tagged}`, {
      hint: 'omit the tag or digest',
    })
}

/** A digest selects the tags that only the entries reveal. */
function selects(
  text: string,
  { allTags, allBuilds }: RemovalChoices,
  build: { name: string; digest: string },
): boolean {
  const image = readImageName(text)
  const reference = parseReference(image)
  const hasAllTags = allTags || (allBuilds && namesRepository(text))
  return (
    image === build.name ||
    (isInRepository(build.name, reference) && (hasAllTags || build.digest === reference.digest))
  )
}

/** The imported names that the arguments select. @throws StarlingError NOT_FOUND */
export function selectImports(choices: RemovalChoices, known: readonly Entry[]): string[] {
  // The digest of a replaced build must not select the name of its successor.
  const current = mergeEntries(known.filter(isBuild)).filter(isBuild)
  const names = choices.args.flatMap((text) => {
    const selected = current.filter((build) => selects(text, choices, build))
    if (selected.length === 0 && (choices.allTags || choices.keepImage))
      throw new StarlingError(
        'NOT_FOUND',
        `${text} ${choices.allTags ? 'has no imported tags' : 'is not an import'}`,
        {
          hint: `list them with ${advice.plugin('imports')}`,
        },
      )
    return selected.map(({ name }) => name)
  })
  return [...new Set(names)].sort()
}

/** @param found the images that the nodes have reported */
export function imagesOf(
  choices: RemovalChoices,
  imports: readonly string[],
  found: readonly string[] = [],
): string[] {
  const named = (choices.allTags ? [] : choices.args.map(readImageName)).flatMap((image) => {
    // A node's report must not select an image of another repository.
    const builds = found.filter((one) => one.includes('@') && isInRepository(one, parseReference(image)))
    return choices.allBuilds && builds.length > 0 ? builds : image
  })
  return [...new Set([...named, ...imports])]
}

export function planRemovals(
  choices: RemovalChoices,
  imports: readonly string[],
  surveys: ReadonlyMap<string, { readonly holdings: readonly Holding[] }>,
): ImageRemoval[] {
  const reported = [...surveys]
    .sort(([a], [b]) => a.localeCompare(b))
    .flatMap(([node, { holdings }]) => holdings.map((holding) => ({ ...holding, node })))
  const isChosen = ({ node }: { node: string }) => (choices.node ?? node) === node
  const keepsImage = choices.keepImage
  return imagesOf(
    choices,
    imports,
    reported.map(({ image }) => image),
  ).map((image) => {
    const holdings = reported.filter((holding) => holding.image === image)
    const named = holdings.filter(({ stored }) => selectedBy(image, stored).length > 0)
    const digests = [
      ...new Set(named.flatMap(({ stored }) => selectedBy(image, stored).flatMap(digestsOf))),
    ].filter(isDigest)
    const chosen = holdings.filter(isChosen)
    const plans = chosen.map(({ node, stored, isLost }) => ({
      node,
      isLost,
      ...planRemoval(image, stored, { digests, keepsImage }),
    }))
    const nodesOf = (some: typeof plans) => [...new Set(some.map(({ node }) => node))].sort()
    // Copies that pods have pulled do not count, because the kubelet may delete them.
    const copies = named.filter(({ isImport }) => isImport)
    return {
      image,
      digests,
      nodes: nodesOf(plans.filter(({ remove, isLost }) => remove.length > 0 || isLost)),
      kept: nodesOf(plans.filter(({ isPinnedByOthers }) => isPinnedByOthers && !keepsImage)),
      files: chosen.flatMap(({ node, files }) => files.map((file) => ({ node, file }))),
      isImport: imports.includes(image),
      isEnded: imports.includes(image) && choices.node === undefined,
      isLastCopy: copies.length > 0 && copies.every(isChosen),
    }
  })
}

/** The work of each node. */
export function removalRequest(
  { keepImage }: RemovalChoices,
  removals: readonly ImageRemoval[],
  known: readonly Entry[],
  nowMs: number,
): StepRequests['delete'] {
  const terms = keepImage && { keepsImage: keepImage }
  return {
    ended: removals
      .filter(({ isEnded }) => isEnded)
      .map(({ image: name, digests }) => ({
        entry: { name, revision: nextRevision(name, known, nowMs), ...terms },
        digests,
      })),
    deleted: keepImage ? [] : removals.map(({ image, digests }) => ({ image, digests })),
  }
}
