// Before an import, one node requests the platform, disk usage and entries of the others. No node merges the entries of a response.

import { encodeJson, parseJson } from '../../../base/archive/documents.ts'
import { parseEntryList } from '../../../base/archive/import-entries.ts'
import { forEachBounded } from '../../../base/core/bounded.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { type PeerRpc, rpcProtocols } from '../../../base/core/messaging.ts'
import type { MemberRecord } from '../../../base/core/peer.ts'
import { type BundledTag, distributions } from '../desired/bundles.ts'
import type { ImportNode, SurveyedNode } from '../desired/placement.ts'

const rpcOptions = { timeoutMs: 5000, maxAnswerSizeBytes: 2 * 2 ** 20 }
const concurrency = 32
const deadlineMs = 30_000
/** A peer must not exhaust the revisions of a name. */
const maxRevision = 2 ** 47

export type SurveyResponse = Omit<SurveyedNode, keyof ImportNode>

export const textsIn = (value: unknown): string[] => [value].flat().filter((one) => typeof one === 'string')

export function serveSurveys(
  rpc: PeerRpc,
  describe: (names: readonly string[]) => Promise<SurveyResponse>,
): void {
  rpc.handle(rpcProtocols.imports, async function* (_, frame) {
    yield encodeJson(await describe(textsIn(parseJson(frame))))
  })
}

/** Skips the peers that do not respond in time. */
export async function surveyPeers(
  rpc: PeerRpc,
  peers: readonly MemberRecord[],
  names: readonly string[],
): Promise<SurveyedNode[]> {
  const nodes: SurveyedNode[] = []
  const untilMs = performance.now() + deadlineMs
  await forEachBounded(peers, concurrency, async ({ peerId, name, zone, createdMs }) => {
    if (performance.now() > untilMs) return
    const [frame] = await rpc
      .request(peerId, rpcProtocols.imports, encodeJson(names), rpcOptions)
      .catch(() => [])
    const response = frame && parseSurvey(parseJson(frame))
    if (response !== undefined) nodes.push({ name, zone, createdMs, ...response })
  })
  return nodes
}

export function parseSurvey(value: unknown): SurveyResponse | undefined {
  if (!isObject(value) || typeof value.platform !== 'string' || !/^[\w./-]{1,64}$/.test(value.platform))
    return undefined
  const disk = parseDisk(value.disk)
  const snapshots = parseDisk(isObject(value.disk) && value.disk.snapshots)
  return {
    platform: value.platform,
    disk: disk && { ...disk, ...(snapshots && { snapshots }) },
    entries: parseEntryList(value.entries).filter(({ revision }) => revision < maxRevision),
    pinned: textsIn(value.pinned),
    bundled: [value.bundled].flat().flatMap(parseBundledTag),
  }
}

function parseDisk(value: unknown) {
  const { freeBytes, sizeBytes } = isObject(value) ? value : {}
  return typeof freeBytes === 'number' && typeof sizeBytes === 'number' ? { freeBytes, sizeBytes } : undefined
}

function parseBundledTag(value: unknown): BundledTag[] {
  const { name, distribution: named, paths, imageIds } = isObject(value) ? value : {}
  const distribution = distributions.find((one) => one === named)
  if (typeof name !== 'string' || distribution === undefined) return []
  return [{ name, distribution, paths: textsIn(paths), imageIds: textsIn(imageIds) }]
}
