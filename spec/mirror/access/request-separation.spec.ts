// The result of a request about one name must not apply to another. separation.spec.ts has the lasting facts.

import type { Digest } from '../../../lib/base/core/digest.ts'
import type { Endpoints } from '../../../lib/mirror/access/endpoints.ts'
import { HeldImages } from '../../../lib/mirror/access/held-images.ts'
import type { OpenImages } from '../../../lib/mirror/access/open-images.ts'
import { OutageWitnesses } from '../../../lib/mirror/access/outage-witnesses.ts'
import { checkPull, type PullChecksOptions } from '../../../lib/mirror/access/pull-checks.ts'
import { PulledManifests } from '../../../lib/mirror/access/pulled-manifests.ts'
import { SharedEvidence } from '../../../lib/mirror/access/shared-evidence.ts'
import type { HeldImage } from '../../../lib/mirror/access/verdict.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { image, manifestOf, refused, served } from './granting-nodes.ts'
import { isSame, ofManifest, ofRepository, ofTag, separates } from './separation.ts'

const layer = fakeDigest('layer')

separates('a running check for an outage', ofTag, () => [
  async (name) => {
    const checkOutage = async (one: Partial<HeldImage>) => (isSame(one, ...ofTag) ? 'down' : 'up')
    const witnesses = new OutageWitnesses({ checkOutage }, {} as SharedEvidence)
    return (await Promise.all([witnesses.check(image), witnesses.check(name)]))[1] === 'down'
  },
])

separates("the peers' running reports of an outage", ['registry'], () => [
  async (name) => {
    const learn: SharedEvidence['learn'] = async (one, _audience, _purpose, onReport) => {
      const isRegistryDown = isSame(one, 'registry')
      onReport?.({ wasReached: true, isRegistryDown, isRegistryUp: !isRegistryDown })
      return 1
    }
    const witnesses = new OutageWitnesses({ checkOutage: async () => 'down' }, { learn } as SharedEvidence)
    return (await Promise.all([image, name].map((one) => witnesses.confirm(one, 60_000))))[1] === 'down'
  },
])

separates("a peer's report that a blob is part of an image", ofManifest, async ({ node }) => {
  const root = fakeDigest('root')
  const peers = new SharedEvidence({
    ...node,
    endpoints: {} as Endpoints,
    askPeers: () => [Promise.resolve({ wasReached: true, partOf: root })],
  })
  await peers.learn(manifestOf(image), 'holders')
  return [
    (name) => {
      node.evidence.setVerdict({ ...name, reference: root }, served)
      return peers.imageOf(manifestOf(name)).reference === root
    },
  ]
})

for (const isServed of [false, true])
  separates(`a ${isServed ? 'public' : 'private'} pull's list of layers`, ofRepository, async () => {
    const layers = [{ mediaType: 'application/vnd.oci.image.layer.v1.tar', digest: layer }]
    const manifests = new PulledManifests({
      readLocal: async () =>
        Buffer.from(JSON.stringify({ config: { digest: fakeDigest('config') }, layers })),
      parentsOf: async () => [],
      checkPull: () => ({ isServed: () => isServed, isPrivate: async () => !isServed }),
    })
    manifests.requested(image)
    await manifests.listsLayer({ ...image, digest: layer })
    return [(name) => manifests[isServed ? 'isInPublicPull' : 'listsLayer']({ ...name, digest: layer })]
  })

separates("the check of an index's pull", ofRepository, () => [
  async (name) => {
    const [index, checked] = [fakeDigest('index'), [] as Digest[]]
    const manifests = new PulledManifests({
      readLocal: async () => undefined,
      parentsOf: async (digest) => (digest === index ? [] : [index]),
      checkPull: ({ digest }) => checked.push(digest) as never,
    })
    for (const manifest of [{ ...image, digest: index }, name])
      await Promise.resolve(manifests.requested(manifest))
    return checked.length === 1
  },
])

separates('the conclusion from an earlier refusal that a pull has credentials', ofRepository, ({ node }) => {
  node.pull()
  node.evidence.setVerdict(manifestOf(image), refused)
  const options = {
    ...node,
    endpoints: { probeImage: async () => ({ result: 'unknown' }) },
    images: {
      accessOf: () => ({ isOpen: false }),
      peers: { learn: async () => 0 },
      unverified: { list: () => [] },
    },
  } as Record<keyof PullChecksOptions, unknown> as PullChecksOptions
  return [(name) => checkPull({ ...name, digest: fakeDigest('next') }, options).isPrivate()]
})

separates('the pause of anonymous requests after a refusal', ofRepository, ({ node }) => [
  async (name) => {
    const next = { ...name, reference: '2', digest: fakeDigest('next') }
    for (const one of [image, next]) node.pull(one)
    node.evidence.setVerdict(manifestOf(image), refused)
    await new HeldImages({
      ...node,
      images: {} as OpenImages,
      rankOf: () => 0,
      endpoints: { reviewAll: async () => {} },
      catalog: { hasLocal: () => false, localRepositories: () => [], builds: () => [] },
    }).step()
    return node.evidence.verdict(manifestOf(next))
  },
])
