import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type { PeerRpc } from '../../../lib/base/core/messaging.ts'
import type { Member, MemberState } from '../../../lib/base/core/peer.ts'
import { formatReference } from '../../../lib/base/core/reference.ts'
import type { SpreadView } from '../../../lib/base/core/spread.ts'
import { createValue } from '../../../lib/base/core/value.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { createSpreadService, type SpreadService } from '../../../lib/images/spread/service.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest, fakeMember, recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import type { TestAuthority } from '../../support/test-trust.ts'

export const digest = fakeDigest('app')
const mib = 2 ** 20

export interface FakeNode {
  readonly name: string
  readonly service: SpreadService
  member: Member
  /** The images in its containerd, by name. */
  readonly images: Map<string, Digest>
  /** The references that it pulled, in order. */
  readonly pulls: string[]
  /** Each rate limit that was applied, in order. */
  readonly rates: (number | undefined)[]
  isAllowed: boolean
  /** Runs during each pull, before it succeeds. */
  onPull: (reference: string, signal: AbortSignal) => Promise<void>
  freeBytes: number
  /** The digest to which an import points every name. */
  imported?: Digest
  order(body: object): Promise<SpreadView>
  ended(id: string): Promise<SpreadView>
}

/** Real spread services with a fake containerd, disk and network. */
export function fakeNodes(count: number, { serverCa }: TestAuthority): FakeNode[] {
  const nodes: FakeNode[] = []
  const handlers = new Map<string, Parameters<PeerRpc['handle']>[1]>()
  const members = (own: string) =>
    nodes.map(({ member }) => ({ ...member, self: member.record.name === own }))
  for (let index = 1; index <= count; index++) {
    const name = `node-${index}`
    const member = fakeMember(name, { zone: index % 2 === 0 ? 'b' : 'a' })
    const { peerId } = member.record
    const credentials = createValue({ peerId, serverCaPem: serverCa.certPem } as CredentialSet)
    const service = createSpreadService({
      credentials,
      clock: systemClock,
      log: recordingLog(),
      metrics: recordingMetrics(),
      isAllowed: () => node.isAllowed,
      isMirrored: (registry) => registry !== 'other.test',
      isPrivate: ({ repository }) => repository.startsWith('secret/'),
      importedDigest: async () => node.imported,
      authority: async () => serverCa,
      holders: () => nodes.filter(({ images }) => images.size > 0).map(({ member }) => member.record.peerId),
      limit: (rate) => void node.rates.push(rate),
      nameOf: (id) => nodes.find((other) => other.member.record.peerId === id)?.name ?? id,
      emit: () => {},
      disk: async () => ({ freeBytes: node.freeBytes, sizeBytes: 1000 * mib }),
      upstream: {
        mirrorResolves: () => false,
        bypassMirror: () => new DisposableStack(),
        isReachable: async () => true,
        manifestStatuses: async () => [200],
      },
      requestedRoot: () => digest,
      measure: async () => ({ bytes: node.images.size > 0 ? 10 * mib : 0, sizeBytes: 10 * mib }),
      async puller() {
        return {
          async pull(reference, signal) {
            const asked = formatReference(reference)
            node.pulls.push(asked)
            await node.onPull(asked, signal)
            signal.throwIfAborted()
            node.images.set(asked, digest)
            return digest
          },
          async copy(reference) {
            node.images.set(formatReference(reference), digest)
            return digest
          },
          async prepareUndo() {
            const { freeBytes } = node
            return async () => {
              node.images.clear()
              node.freeBytes = freeBytes
            }
          },
          keep: async (reference, kept) => void node.images.set(formatReference(reference), kept),
          usesRegistry: true,
          syncPins: async () => undefined,
          close: async () => {},
        }
      },
    })
    const node: FakeNode = {
      name,
      service,
      member,
      images: new Map(),
      pulls: [],
      rates: [],
      isAllowed: true,
      onPull: () => elapse(5, 'a pull'),
      freeBytes: 900 * mib,
      order: async (body) => (await service.admin['spread-start']?.(body)) as SpreadView,
      async ended(id) {
        const show = async () => (await service.admin['spread-show']?.({ id })) as SpreadView
        return eventually(async () => ((await show()).state === 'running' ? undefined : show()), {
          what: 'the order is over',
        })
      },
    }
    nodes.push(node)
    const rpc: PeerRpc = {
      handle: (_protocol, answer) => void handlers.set(peerId, answer),
      async request(peer, _protocol, frame) {
        const to = nodes.find(({ member }) => member.record.peerId === peer)
        if (to?.member.state !== 'alive') throw new StarlingError('PEER_UNREACHABLE', 'it is down')
        const frames: Uint8Array[] = []
        for await (const part of handlers.get(peer)?.(peerId, frame) ?? []) frames.push(part)
        return frames
      },
    }
    const membership = {
      self: () => ({ ...member, self: true }),
      members: () => members(name),
    }
    service.use({ rpc, membership })
  }
  return nodes
}

export function setState(node: FakeNode, state: MemberState): void {
  node.member = { ...node.member, state }
}
