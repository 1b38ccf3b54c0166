// Whether pulls on this node would succeed if their registries were down: the mirror's decision, and then a source for each blob.

import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { type Digest, digestHex } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { tryParseReference } from '../../base/core/reference.ts'
import { bypassedCode, type NeededBlob, type PullQuery, type PullVerdict } from '../../base/core/rehearsal.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { PulledName } from '../../mirror/access/rules/pulling-pods.ts'
import type { PullPrediction } from '../../mirror/admission/predictions.ts'
import type { NeededPart, ServableBuild } from '../../mirror/wiring/servable-build.ts'
import type { ProbedBlob, ProbeResult } from './blob-sources.ts'

const concurrentPulls = 32

export interface RehearsalFacts {
  /** Why containerd's pulls do not reach the mirror. */
  readonly bypass: string | undefined
  /** @param beside another pod that waits for its image on this node */
  predictPull(name: PulledName, pod: PullQuery, beside?: PullQuery): Promise<PullPrediction>
  /** The builds that nodes hold under a tag. */
  heldBuilds(name: PulledName): readonly Digest[]
  servable(build: BlobName): Promise<ServableBuild>
  /** The mirrored ones. */
  readonly registries: readonly string[]
  findSource(blob: ProbedBlob): Promise<ProbeResult>
  /** The layers that containerd would not download. */
  unpacked(build: BlobName, parts: readonly NeededPart[]): Promise<ReadonlySet<string>>
  yieldToPulls(): Promise<void>
}

const fails = (code: string, reason: string, fix: string): PullVerdict => ({
  obstacle: { outcome: 'fails', code, reason, fix },
})

/** Returns one verdict for each pull. */
export async function rehearsePulls(
  pulls: readonly PullQuery[],
  listsBlobs: boolean,
  facts: RehearsalFacts,
): Promise<PullVerdict[]> {
  const { bypass } = facts
  if (bypass !== undefined)
    return pulls.map(() => fails(bypassedCode, "the node's containerd does not use Starling", bypass))
  const builds = new Map<string, Promise<PullVerdict>>()
  const verdicts: PullVerdict[] = []
  const byName = Map.groupBy(pulls.entries(), ([, { image }]) => JSON.stringify(pulledName(image)))
  await forEachBounded(byName.values(), concurrentPulls, async (same) => {
    await facts.yieldToPulls()
    const name = pulledName(same[0]?.[1].image ?? '')
    if (name === undefined) {
      for (const [index] of same)
        verdicts[index] = fails('invalid-name', 'Starling cannot parse the name', 'correct it')
      return
    }
    const predicted = await Promise.all(
      same.map(async ([index, pod]) => ({ index, pod, result: await facts.predictPull(name, pod) })),
    )
    const refused = predicted.filter(({ result }) => 'code' in result)
    for (const { index, pod, result } of predicted) {
      if ('code' in result) {
        verdicts[index] = (await unreachableTag(name, facts)) ?? fails(result.code, result.reason, result.fix)
        continue
      }
      const build = { registry: name.registry, repository: name.repository, digest: result.digest }
      const verdict = await builds.getOrInsertComputed(JSON.stringify(build), () =>
        checkBuild(build, listsBlobs, facts),
      )
      const blockedBy: number[] = []
      for (const other of refused)
        if ('code' in (await facts.predictPull(name, pod, other.pod))) blockedBy.push(other.index)
      verdicts[index] = blockedBy.length > 0 ? { ...verdict, blockedBy } : verdict
    }
  })
  return verdicts
}

/** The mirror resolves a tag only with a holder's manifest, so a blocked port can be the cause of its refusal. */
async function unreachableTag(name: PulledName, facts: RehearsalFacts): Promise<PullVerdict | undefined> {
  const { registry, repository } = name
  const [digest, ...others] = facts.heldBuilds(name)
  if (digest === undefined || others.length > 0) return undefined
  const root = { registry, repository, digest, kind: 'manifest', sizeBytes: 0 } as const
  const source = await facts.findSource(root)
  return typeof source === 'string' || source.unresponsive.length === 0
    ? undefined
    : unavailable(root, source.unresponsive)
}

function pulledName(image: string) {
  const parsed = tryParseReference(image)
  return (
    parsed && {
      registry: parsed.registry,
      repository: parsed.repository,
      reference: parsed.digest ?? parsed.tag ?? 'latest',
    }
  )
}

async function checkBuild(build: BlobName, listsBlobs: boolean, facts: RehearsalFacts): Promise<PullVerdict> {
  const { parts, obstacle } = await facts.servable(build)
  if (obstacle?.code === 'rejected')
    return fails(
      'other-platform',
      obstacle.text,
      "use an image for the node's platform, or select other nodes",
    )
  if (obstacle?.code === 'needs-registry')
    return fails('needs-registry', obstacle.text, 'rebuild the image without them')
  // Without its root, the build has no parts. The probe then shows whether a holder is unreachable.
  const root = { ...build, kind: 'manifest', sizeBytes: null, isEmbedded: false } as const
  const requested = (parts.length > 0 ? parts : [root]).filter(({ isEmbedded }) => !isEmbedded)
  const found: { part: NeededPart; source: NeededBlob | readonly string[] }[] = []
  for (const part of requested) found.push({ part, source: await sourceOf(build, part, facts) })
  const lacksLayer = found.some(({ part, source }) => part.kind === 'layer' && Array.isArray(source))
  const unpacked = lacksLayer || listsBlobs ? await facts.unpacked(build, parts) : undefined
  const blobs: NeededBlob[] = []
  for (const { part, source } of found) {
    const isUnpacked = unpacked?.has(part.digest)
    if ('digest' in source) blobs.push(isUnpacked ? { ...source, isUnpacked } : source)
    else if (!isUnpacked) return unavailable(part, source)
  }
  if (obstacle?.code === 'unserved') return fails('missing-blob', obstacle.text, pullAgain)
  return listsBlobs ? { blobs } : {}
}

/** Returns the blob under the name that a source serves, or else the unresponsive holders. */
async function sourceOf(
  build: BlobName,
  part: NeededPart,
  facts: RehearsalFacts,
): Promise<NeededBlob | readonly string[]> {
  const { kind, digest } = part
  const sizeBytes = part.sizeBytes ?? 0
  const unresponsive: string[] = []
  for (const registry of [build.registry, ...facts.registries.filter((one) => one !== build.registry)]) {
    // As in `findInOtherRegistries`, a holder serves only public content under a repository that does not exist.
    const repository = registry === build.registry ? build.repository : `sha256/${digestHex(digest)}`
    const source = await facts.findSource({ registry, repository, digest, kind, sizeBytes })
    if (typeof source === 'string')
      return { registry, repository, digest, kind, sizeBytes, isLocal: source === 'local' }
    unresponsive.push(...source.unresponsive)
  }
  return [...new Set(unresponsive)].sort()
}

const pullAgain = 'while the registry is up, pull the image on a node of this platform that lacks it'

function unavailable(
  { kind, digest }: Pick<NeededPart, 'kind' | 'digest'>,
  unresponsive: readonly string[],
): PullVerdict {
  if (unresponsive.length > 0)
    return fails(
      'holder-unreachable',
      `the node gets no response from the holders of its ${kind} (${someOf(unresponsive, 3)})`,
      `allow ${advice.key('ports.registry')} between the nodes, and test it with ${advice.plugin('check --node NAME')}`,
    )
  const fix = kind === 'layer' ? `while the registry is up, run ${advice.plugin('repair')}` : pullAgain
  return fails('missing-blob', `no node serves its ${kind} ${digest}`, fix)
}
