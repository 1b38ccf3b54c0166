import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import { keptName, keptNamespace, tagNameOf } from '../../../lib/base/core/kept-image.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import { type Checkpoint, signCheckpoint } from '../../../lib/cluster/catalog/replica/checkpoint.ts'
import { encodeDelta } from '../../../lib/cluster/catalog/replica/delta.ts'
import { LocalInventory } from '../../../lib/cluster/catalog/replica/local-inventory.ts'
import { markGrant } from '../../../lib/cluster/catalog/replica/marks.ts'
import { takeOwnChanges } from '../../../lib/cluster/catalog/replica/own-changes.ts'
import { replace } from '../../../lib/cluster/catalog/replica/replace.ts'
import { createReplicaState } from '../../../lib/cluster/catalog/replica/replica-state.ts'
import { serveFetch } from '../../../lib/cluster/catalog/replica/serve-fetch.ts'
import { noteGrant } from '../../../lib/cluster/catalog/replica/tag-notes.ts'
import { marksOf, reportingMark, runningMark } from '../../../lib/images/keep/plan/cluster.ts'
import { Statements } from '../../../lib/mirror/access/statements.ts'
import { registry } from '../../integration/containerd-lab.ts'
import type { Holding, Workload } from './workload.ts'

/** The signed inventory of a simulated peer. Between changes, it keeps only the encoded form. */
export class Inventory {
  readonly credentials: CredentialSet
  readonly holdings: Holding[] = []
  checkpoint: Checkpoint | undefined
  /** The response to a fetch. */
  frames: readonly Uint8Array[] = []
  readonly #workload: Workload
  readonly #buildOfManifest = new Map<string, number>()

  constructor(workload: Workload, credentials: CredentialSet) {
    this.#workload = workload
    this.credentials = credentials
  }

  /** Returns the broadcast that announces the builds. */
  add(holdings: readonly Holding[]): Uint8Array {
    const { peerId, identityPrivateKey, identityPublicKey: origin } = this.credentials
    const [local, state] = [emptyInventory(), createReplicaState(registry, peerId, 1)]
    const { self } = state.origins
    const sequence = (this.checkpoint?.sequence ?? 0) + 1
    const announce = (some: readonly Holding[]) => {
      for (const holding of some) this.#store(local, holding)
      const { change } = takeOwnChanges(state, local, local.all(), { messageBytes: Infinity, maxMessages: 1 })
      replace(state, self, { base: self.sets, change }, (setHash, count) =>
        signCheckpoint(registry, { epoch: 1, sequence, setHash, count }, identityPrivateKey),
      )
      return change
    }
    if (sequence > 1) announce(this.holdings)
    const change = announce(holdings)
    this.holdings.push(...holdings)
    const checkpoint = self.checkpoint!
    this.checkpoint = checkpoint
    const want = { shortId: self.shortId, epoch: 0, sequence: 0, buckets: undefined, proofOnly: false }
    this.frames = [...serveFetch(state, [want])]
    // A first inventory exceeds a broadcast, so the other nodes fetch it.
    return encodeDelta({ registry, origin, checkpoint, change: sequence > 1 ? change : undefined })
  }

  /** The index or manifest with this digest. */
  document(digest: string) {
    const build = this.#buildOfManifest.get(digest)
    const documents = build === undefined ? [] : this.#workload.describe(build).documents
    return documents.find((one) => one.digest === digest)
  }

  #store(local: LocalInventory, { build, isKept, isRunning }: Holding): void {
    const { image, tag, isPublic, blobs, documents } = this.#workload.describe(build)
    const [group, target] = [keptName(image), image.digest]
    const namespace = isKept ? keptNamespace : 'k8s.io'
    for (const name of [tagNameOf(image, tag), `${registry}/${image.repository}@${target}`])
      local.apply({ type: 'image-put', image: { namespace, name, target }, blobs })
    const running = isRunning ? [image, { ...image, path: [] }].map(runningMark) : []
    local.marks.replace([...(isKept ? marksOf(image) : []), ...running].map(markGrant), group)
    const notes = [noteGrant({ ...image, tag, kind: 'served', sequence: image.sinceMs / 1000 })]
    if (isPublic) notes.push(noteGrant({ ...image, tag, kind: 'public', sequence: 0 }))
    local.tagNotes.replace(notes, group)
    for (const { digest } of documents) {
      this.#buildOfManifest.set(digest, build)
      if (isPublic) local.grants.replace([{ ...image, digest, kind: 'served' }], digest)
    }
  }
}

/** It has only a node's statements about itself. */
function emptyInventory(): LocalInventory {
  const local = new LocalInventory(new OfferFilter())
  local.marks.replace([markGrant(reportingMark(registry))], 'use')
  new Statements({
    setMarks: (marks, group) => void local.marks.replace(marks.map(markGrant), group),
    markedPeers: () => [],
  }).announce([registry], [])
  return local
}
