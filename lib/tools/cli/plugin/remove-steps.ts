// The steps of `kubectl starling remove`, in the order in which the plugin runs them.

import { setTimeout as delay } from 'node:timers/promises'
import { type Entry, isBuild, mergeEntries } from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import { isDigest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { isInRepository, parseReference } from '../../../base/core/reference.ts'
import { withImportLock } from '../../../images/copies/lock.ts'
import { importsClient } from '../../../images/import/cluster/client.ts'
import { formatMessage, StepInput } from '../../../images/import/cluster/messages.ts'
import { nextRevision } from '../../../images/import/desired/placement.ts'
import { digestsOf, planRemoval, selectedBy } from '../../../images/import/name-plan.ts'
import { findBuilds, findHoldings, removeImage } from '../../../images/import/remove.ts'
import { forgetLost } from '../../../images/import/remove-kept.ts'
import { exitCodes } from '../context.ts'
import { namesRepository, readBuildsArgument, readImageName, searchedName } from '../image-arguments.ts'
import { formatTable, listSome, print, printable } from '../output.ts'
import { entriesIn, patchMessages } from './config-map.ts'
import type { StepCall } from './step.ts'

/** A removal waits for the node's running download. After this time, the command leaves it to the node. */
const removalTimeoutMs = 300_000
const pollIntervalMs = 100

export const removeSteps = { prepare, survey, plan, commit, report }

/** Whether the operator's arguments select a name. A digest selects the tags that only the entries reveal. */
function isSelected(
  { args, options }: StepCall,
  { name, digest }: { name: string; digest?: string },
): boolean {
  return args.some((text) => {
    const image = readImageName(text)
    const hasAllTags = options.allTags || (options.allBuilds && namesRepository(text))
    const reference = parseReference(image)
    const hasDigest = reference.digest !== undefined && (digest ?? reference.digest) === reference.digest
    return image === name || (isInRepository(name, reference) && (hasAllTags || hasDigest))
  })
}

const importsOf = (call: StepCall, input: StepInput) =>
  input.all('selected').filter((name) => isSelected(call, { name }))

function imagesOf(call: StepCall, input: StepInput): string[] {
  const { args, options } = call
  const found = options.allBuilds
    ? [...input.all('holding'), ...input.all('removal')].map(({ image }) => image)
    : []
  const named = (options.allTags ? [] : args.map(readImageName)).flatMap((image) => {
    // A node's report must not select an image of another repository.
    const builds = found.filter((one) => one.includes('@') && isInRepository(one, parseReference(image)))
    return builds.length > 0 ? builds : image
  })
  return [...new Set([...named, ...importsOf(call, input)])]
}

/** The result is not merged, so that a repeated removal reaches a node or a ConfigMap that missed the first one. */
async function knownEntries({ config }: StepCall, input: StepInput): Promise<Entry[]> {
  const nodes = await importsClient(config.ops.socket).survey([])
  return [...entriesIn(input, 'recorded').values(), ...nodes.flatMap(({ entries }) => entries)]
}

/** On one node: rejects invalid arguments, so that the error appears only once, and names the imports that they select. */
async function prepare(call: StepCall): Promise<void> {
  const { args, options, context } = call
  const images = args.map(readImageName)
  if (options.allBuilds) args.forEach(readBuildsArgument)
  const tagged = args.find((text) => !namesRepository(text))
  if (options.allTags && tagged !== undefined)
    throw new StarlingError('USAGE', `--all-tags requires a repository, but got ${tagged}`, {
      hint: 'omit the tag or digest',
    })
  const known = await knownEntries(call, await StepInput.read(call.stdin))
  // The digest of a replaced build must not select the name of its successor.
  const current = mergeEntries(known.filter(isBuild))
  const names = [
    ...new Set(current.filter((build) => isSelected(call, build)).map(({ name }) => name)),
  ].sort()
  const empty = images.findIndex(
    (image) => !names.some((name) => isInRepository(name, parseReference(image))),
  )
  if (options.allTags && empty >= 0)
    throw new StarlingError('NOT_FOUND', `${args[empty]} has no imported tags`, {
      hint: `list them with ${advice.plugin('imports')}`,
    })
  const unknown = images.findIndex(
    (image) => !current.some((build) => isSelected({ ...call, args: [image] }, build)),
  )
  if (options.keepImage && unknown >= 0)
    throw new StarlingError('NOT_FOUND', `${args[unknown]} is not an import`, {
      hint: `list them with ${advice.plugin('imports')}`,
    })
  for (const name of names) context.write(formatMessage('selected', name))
}

/** On every node: reports its names of the images. */
async function survey(call: StepCall): Promise<void> {
  const named = imagesOf(call, await StepInput.read(call.stdin))
  const images = [...named]
  for (const text of call.options.allBuilds ? call.args : [])
    images.push(...(await findBuilds(call.config, readBuildsArgument(text))))
  for (const image of images) {
    const holdings = await findHoldings(call.config, image)
    // A build that has vanished since its listing would be reported as a failure.
    const isHeld = holdings.some(({ stored, isLost }) => isLost || selectedBy(image, stored).length > 0)
    if (!isHeld && !named.includes(image)) continue
    for (const holding of holdings) call.context.write(formatMessage('holding', holding))
  }
}

/** On one node: creates the removal entries, and requests a confirmation if an import would be lost. */
async function plan(call: StepCall): Promise<void> {
  const { options, context } = call
  const input = await StepInput.read(call.stdin)
  const ended = options.node === undefined ? importsOf(call, input) : []
  for (const { image, digests, nodes, isLastCopy } of removals(call, input)) {
    context.write(formatMessage('removal', { image, digests }))
    if (!(isLastCopy || ended.includes(image)) || options.yes || options.keepImage) continue
    context.note(
      `${image} was imported, and its last copies are on ${listSome(nodes) || 'unreachable nodes'}`,
    )
    context.write('confirm\n')
  }
  const known = await knownEntries(call, input)
  const terms = options.keepImage && { keepsImage: options.keepImage }
  context.write(
    patchMessages(
      input,
      ended.map((name) => ({ name, revision: nextRevision(name, known, Date.now()), ...terms })),
    ),
  )
}

/** On every node: passes the removals of imports to the reconciler, and deletes any other image that the operator specified. */
async function commit(call: StepCall): Promise<void> {
  const { config, context, options } = call
  const input = await StepInput.read(call.stdin)
  if (options.dryRun || (options.node ?? config.node.name) !== config.node.name) return
  const entries = [...entriesIn(input, 'patch').values()]
  // The node that wrote the plan must not define or remove other names.
  const foreign = entries.find(
    (entry) =>
      isBuild(entry) ||
      entry.keepsImage !== options.keepImage ||
      options.node !== undefined ||
      !isSelected(call, entry),
  )
  if (foreign !== undefined) {
    context.write('rejected\n')
    throw new StarlingError(
      'WIRE_MALFORMED',
      `the plan changes ${foreign.name}, which the command does not specify`,
    )
  }
  const planned = input.all('removal')
  const digestsFor = (name: string) => planned.find(({ image }) => image === name)?.digests ?? []
  const node = importsClient(config.ops.socket)
  for (const entry of entries) await node.remove(entry, digestsFor(entry.name))
  const ended = new Set(entries.map(({ name }) => name))
  if (ended.size > 0) await awaitRemovals(call, ended)
  const onWait = () => context.note(`waiting for an import on ${config.node.name}`)
  for (const image of options.keepImage ? [] : imagesOf(call, input).filter((name) => !ended.has(name)))
    await withImportLock(config.dataDir, { onWait }, () =>
      removeImage(config, image, { digests: digestsFor(image) }),
    )
  for (const image of options.keepImage ? [] : imagesOf(call, input)) await forgetLost(config, image)
}

/** @throws StarlingError STORE_UNAVAILABLE */
async function awaitRemovals({ config }: StepCall, names: ReadonlySet<string>): Promise<void> {
  const node = importsClient(config.ops.socket)
  for (const untilMs = performance.now() + removalTimeoutMs; ; await delay(pollIntervalMs)) {
    const pending = (await node.removals()).find(({ name }) => names.has(name))
    if (pending === undefined) return
    const cause = pending.failure ?? (performance.now() > untilMs ? 'another import is running' : undefined)
    if (cause !== undefined)
      throw new StarlingError(
        'STORE_UNAVAILABLE',
        `${config.node.name} cannot remove ${pending.name} yet: ${cause}`,
      )
  }
}

/** On one node: prints the result. It fails if an image was not found, or may remain on a node. */
async function report(call: StepCall): Promise<void> {
  const { options, context } = call
  const input = await StepInput.read(call.stdin)
  const failed = new Set([...input.nodes('failed', 'survey'), ...input.nodes('failed', 'commit')])
  const missed = [...failed].filter((node) => (options.node ?? node) === node).sort()
  const imports = importsOf(call, input)
  const isEnded = (image: string) => options.node === undefined && imports.includes(image)
  const found = removals(call, input)
  const images = found.map(({ image, nodes, kept, files }) => ({
    image,
    nodes: nodes.filter((node) => !missed.includes(node)),
    kept,
    files,
  }))
  const rows = images.flatMap(({ image, nodes }) => nodes.map((node) => [image, node]))
  const [done, planned] = options.keepImage
    ? ['unpinned on', 'would unpin on']
    : ['removed from', 'would remove from']
  const header = ['image', options.dryRun ? planned : done]
  print(context, options.output, { images, missed }, () =>
    rows.length === 0 ? '' : formatTable(header, rows),
  )
  const fail = (line: string) => {
    context.note(`starling: ${line}`)
    context.setExitCode(exitCodes.failed)
  }
  for (const { image, nodes, kept, files } of found) {
    if (kept.length > 0)
      context.note(`warning: ${image} stays on ${listSome(kept)}, because another tool has pinned it`)
    for (const { node, file } of files)
      context.note(printable(`warning: ${file} on ${node} would restore ${image}; delete that file`))
    if (imports.includes(image) && !isEnded(image))
      context.note(`warning: the cluster restores the copies of ${image}; omit --node to end its import`)
    if (nodes.length > 0 || isEnded(image)) continue
    if (kept.length > 0) context.setExitCode(exitCodes.failed)
    else
      fail(
        `${options.allBuilds ? searchedName(image, call.args) : image} is not on ${options.node ?? 'any reachable node'}; list the holders with ${advice.plugin('images')}`,
      )
  }
  if (missed.length === 0) return
  const isRecorded = input.nodes('done', 'record').length > 0 && found.every(({ image }) => isEnded(image))
  const outlook = isRecorded ? ' until Starling runs there again' : '; repeat the command later'
  fail(`could not reach ${missed.join(', ')}, where a copy may remain${outlook}`)
}

function removals(call: StepCall, input: StepInput) {
  const reported = input.from('holding').map(([node, holding]) => ({ ...holding, node }))
  const isChosen = ({ node }: { node: string }) => (call.options.node ?? node) === node
  return imagesOf(call, input).map((image) => {
    const holdings = reported.filter((holding) => holding.image === image)
    const named = holdings.filter(({ stored }) => selectedBy(image, stored).length > 0)
    const digests = [
      ...new Set(named.flatMap(({ stored }) => selectedBy(image, stored).flatMap(digestsOf))),
    ].filter(isDigest)
    const chosen = holdings.filter(isChosen)
    const keepsImage = call.options.keepImage
    const plans = chosen.map(({ node, stored, isLost }) => ({
      node,
      isLost,
      ...planRemoval(image, stored, { digests, keepsImage }),
    }))
    const nodesOf = (some: typeof plans) => [...new Set(some.map(({ node }) => node))].sort()
    // Copies that pods have pulled do not count, because the kubelet may delete them.
    const imports = named.filter(({ isImport }) => isImport)
    return {
      image,
      digests,
      nodes: nodesOf(plans.filter(({ remove, isLost }) => remove.length > 0 || isLost)),
      kept: nodesOf(plans.filter(({ isPinnedByOthers }) => isPinnedByOthers && !keepsImage)),
      isLastCopy: imports.length > 0 && imports.every(isChosen),
      files: chosen.flatMap(({ node, files }) => files.map((file) => ({ node, file }))),
    }
  })
}
