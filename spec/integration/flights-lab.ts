import assert from 'node:assert/strict'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { FlightView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { RequestReason } from '../../lib/base/core/request-reason.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage, type TestImage } from '../support/oci-image.ts'
import { ingestedBytes, type Lab, type LabNode, registry, wrongBlobs } from './containerd-lab.ts'

export const mib = 2 ** 20
let images = 0

/** Pushes an image that no node has. `big` is its first and largest layer. */
export async function newImage(
  lab: Lab,
  sizeBytes: number,
): Promise<{ name: string; image: PlatformImage; big: Digest }> {
  const target = `team/new:${++images}`
  const layers = [{ sizeBytes }, { sizeBytes: 2 * mib }, { sizeBytes: 2000 }]
  const image = await buildImage({ seed: target, layers })
  await lab.push(target, image)
  lab.upstream.forget()
  const big = image.layers[0]?.digest
  assert.ok(big)
  return { name: `${registry}/${target}`, image, big }
}

export function sizeOf(image: TestImage): number {
  return [...image.blobs.values()].reduce((sum, { descriptor }) => sum + descriptor.size, 0)
}

export function sentByUpstream(lab: Lab): number {
  return lab.upstream.requests().reduce((sum, { bytes }) => sum + bytes, 0)
}

/**
 * Returns the copies that the registry sent, for `measure`. Their number depends on the CPU time that the nodes get, so this fails only if
 * almost nothing was shared. `assertRoles` checks how it was shared.
 */
export function sharedCopies(lab: Lab, imageBytes: number, sentBytes = sentByUpstream(lab)): number {
  const copies = sentBytes / imageBytes
  assert.ok(copies <= lab.nodes.length - 0.5, `${lab.nodes.length} nodes took ${copies} copies`)
  return copies
}

/** The number of a node's claims that have sent containerd to the registry, and to a parent. */
async function claimsOf({ starling }: LabNode) {
  const count = async (verdict: string) =>
    (await starling.metric('starling_flight_claims_total', `verdict="${verdict}"`)) ?? 0
  return { led: (await count('lead')) + (await count('upstream')), followed: await count('follow') }
}

/** A loaded machine can make a healthy peer time out, or look slow. */
const leftPeers: readonly unknown[] = ['holders-failed', 'holders-avoided'] satisfies RequestReason[]

/**
 * Runs a rollout in which no node restarts, and asserts on its roles, which do not depend on the machine's speed. At least one node
 * follows another. A node falls back for a layer only as the result of a claim, or after it has left its peers.
 * @param checked the nodes whose fallbacks are checked
 */
export async function assertRoles<T>(
  lab: Lab,
  layers: readonly { readonly digest: Digest }[],
  rollOut: () => Promise<T>,
  checked: readonly LabNode[] = lab.nodes,
): Promise<T> {
  const before = await Promise.all(lab.nodes.map(async (node) => ({ node, ...(await claimsOf(node)) })))
  const result = await rollOut()
  let follows = 0
  for (const { node, led, followed } of before) {
    const after = await claimsOf(node)
    follows += after.followed - followed
    if (!checked.includes(node)) continue
    const fallbacks = (await node.starling.requestLog())
      .filter(({ method, status, fromPeer }) => method === 'GET' && status === 404 && !fromPeer)
      .filter(
        ({ path, reasonCode }) =>
          layers.some(({ digest }) => String(path).includes(digest)) && !leftPeers.includes(reasonCode),
      )
    assert.deepEqual(
      fallbacks.filter(({ reasonCode }) => reasonCode !== 'no-holder'),
      [],
    )
    const [downloads, leads] = [new Set(fallbacks.map(({ path }) => path)).size, after.led - led]
    assert.ok(
      downloads <= leads,
      `${node.starling.name} fell back for ${downloads} layers, but led only ${leads}`,
    )
  }
  assert.ok(follows > 0, 'no node followed another')
  return result
}

export async function flightsOf({ starling }: LabNode): Promise<readonly FlightView[]> {
  return (await starling.ops<StatusView>('status')).flights ?? []
}

/** Waits until the leader of a blob's flight has downloaded `reachedBytes`, and returns that node. */
export function leaderOf(
  digest: Digest,
  nodes: readonly LabNode[],
  reachedBytes = 2 * mib,
): Promise<LabNode> {
  return eventually(
    async () => {
      for (const node of nodes) {
        if ((await ingestedBytes(node.containerd, digest)) < reachedBytes) continue
        const flights = await flightsOf(node)
        if (flights.some((flight) => flight.digest === digest && flight.role === 'lead')) return node
      }
      return undefined
    },
    { what: 'a node leads the flight', timeoutMs: 60_000 },
  )
}

/** Resolves to `pulled` or to the error text. */
export function outcome(pull: Promise<unknown>): Promise<string> {
  return pull.then(
    () => 'pulled',
    (error: unknown) => String(error),
  )
}

export async function rightEverywhere(nodes: readonly LabNode[], image: TestImage): Promise<void> {
  for (const { containerd } of nodes) assert.deepEqual(await wrongBlobs(containerd, image), [])
}
