// What a node learns about one name must not apply to another. Add a row for each new cache, map or mark.

import assert from 'node:assert/strict'
import type { AccessSettings } from '../../../lib/base/core/settings.ts'
import { userRecords } from '../../../lib/images/keep/keep-facts.ts'
import { userMark } from '../../../lib/images/keep/plan/cluster.ts'
import { AirGaps } from '../../../lib/mirror/access/air-gaps.ts'
import { Endpoints } from '../../../lib/mirror/access/endpoints.ts'
import { LimitedUsers } from '../../../lib/mirror/access/limited-users.ts'
import { OpenImages, type OpenImagesOptions } from '../../../lib/mirror/access/open-images.ts'
import { WithdrawalChecks } from '../../../lib/mirror/access/withdrawal-checks.ts'
import { Withdrawals } from '../../../lib/mirror/access/withdrawals.ts'
import { fakeCatalog, recordingLog } from '../../support/fake-cluster.ts'
import { configWith } from '../../support/fixtures.ts'
import { type Granting, image, manifestOf, served } from './granting-nodes.ts'
import { isSame, ofManifest, ofRepository, ofTag, separates } from './separation.ts'

type Node = Granting['node']
const noFile = { load: async () => undefined, save: async () => {}, settled: async () => {} }

separates("a tag's verdict", ofTag, ({ node: { evidence } }) => {
  evidence.setVerdict(image, served)
  return [(name) => evidence.verdict(name)]
})

separates('the record of an import', [...ofTag, 'digest'], ({ node: { evidence } }) => {
  evidence.addImported(image)
  return [(name) => evidence.importOf(name)]
})

separates("an import's grant", ofManifest, ({ node, peer }) => {
  node.import()
  return [node, peer].map(
    ({ grants }) =>
      (name) =>
        grants.of(name).importProof,
  )
})

separates('an anonymous response about a held image', ofManifest, ({ node, peer }) => {
  node.pull()
  node.grants.record(manifestOf(image), served)
  return [
    (name) => peer.grants.of(name).wasServed,
    (name) => node.pull(name) && node.grants.of(name).wasServed,
  ]
})

separates('an anonymous response during a pull', ofManifest, ({ node }) => [
  (name) => {
    node.grants.pullServed(manifestOf(image), 'host')
    node.pull(name)
    const kinds = node.own(name)
    node.remove(name)
    return kinds.includes('served')
  },
])

separates('the grant through which a pull has begun', ofManifest, ({ node, peer }) => [
  (name) => {
    peer.import()
    node.grants.pullGranted(image)
    peer.remove()
    node.pull(manifestOf(name))
    const kinds = node.own(name)
    node.remove(manifestOf(name))
    return kinds.length > 0
  },
])

separates('the end of such grants by a declined pull', ofRepository, ({ node, peer }) => [
  (name) => {
    peer.import(name)
    node.grants.pullGranted(name)
    peer.remove(name)
    node.grants.pullDeclined(image)
    node.pull(name)
    return node.own(name).length === 0
  },
])

separates("a registry's refusal of anonymous requests", ['registry'], ({ node, peer }) => {
  node.grants.withheld(image.registry)
  return [node, peer].map(
    ({ grants }) =>
      ({ registry }) =>
        grants.hasWithheld(registry),
  )
})

separates("a registry's first response", ['registry'], ({ node: { evidence } }) => {
  evidence.addReached(image.registry)
  return [({ registry }) => evidence.wasReached(registry)]
})

separates("containerd's failure at a registry", ['registry'], ({ node: { clock } }) => {
  const airGaps = new AirGaps({
    client: { failsForContainerd: async (name) => isSame(name, 'registry') },
    unverified: { hasNeverResponded: () => true },
    clock,
  })
  return [({ registry }) => Promise.resolve(airGaps.has(registry)).then(() => airGaps.has(registry))]
})

separates('the lack of any host', ['registry'], async ({ node }) => {
  const images = new OpenImages({
    ...node,
    catalog: fakeCatalog({ registries: [] }),
    client: { allHostsOf: async () => [] },
    withdrawals: { stateOf: () => 'served' },
  } as Partial<Record<keyof OpenImagesOptions, unknown>> as OpenImagesOptions)
  await images.refresh(image)
  return [(name) => images.accessOf(name).isOpen]
})

separates('the end of an endpoint', ['registry'], ({ node }) => [
  async (name) => {
    node.evidence.setVerdict(manifestOf(name), served)
    const client = {
      allHostsOf: async () => [{ url: 'https://new.test/v2' }],
      probeImage: assert.fail as never,
    }
    const options = { ...node, client, isLocal: () => false, onChange() {}, log: recordingLog() }
    await new Endpoints(options).refresh(image.registry)
    return node.evidence.verdict(manifestOf(name)) === undefined
  },
])

const withdrawalsOn = ({ catalog, clock }: Node) =>
  new Withdrawals({
    catalog: { ...fakeCatalog({ registries: [] }), ...catalog },
    clock,
    file: noFile,
    held: () => [],
  })

separates('a withdrawal', ofManifest, ({ node, peer }) => {
  const [own, other] = [withdrawalsOn(node), withdrawalsOn(peer)]
  own.record(image, 'blocked')
  return [own, other].map((withdrawals) => (name) => withdrawals.stateOf(name) === 'blocked')
})

separates('a running check of a withdrawn image', ofManifest, ({ node }) => [
  async (name) => {
    const withdrawals = withdrawalsOn(node)
    for (const one of [image, name]) withdrawals.record(one, 'blocked', true)
    const requested: object[] = []
    const checks = new WithdrawalChecks({
      inTurn: (_, request) => request(),
      ...node,
      withdrawals,
      catalog: { ...fakeCatalog({ registries: [] }), hasLocal: () => true },
      endpoints: { probeImage: async (one) => requested.push(one) as never },
      peers: { learn: async () => 0 },
      rankOf: () => 0,
    })
    await Promise.all([image, name].map((one) => checks.recheckClosed(manifestOf(one))))
    return requested.length === 1
  },
])

separates("a rate limit on a user's secrets", ['registry', 'reference'], ({ node }) => {
  const users = new LimitedUsers(node.clock, 60_000)
  users.add(image.registry, image.reference, true)
  return [({ registry, reference }) => users.get(registry, reference) === true]
})

separates("a user's record of a build", [...ofTag, 'digest'], ({ node, peer }) => {
  node.catalog.setMarks([{ value: 1, ...userMark(image, image.reference) }], 'records')
  const settings = () =>
    ({
      ...node.settings(),
      outageAudience: 'namespaces',
      keepUsed: configWith({ keepUsed: { enabled: true } }).keepUsed,
    }) as AccessSettings
  return [(name) => userRecords(peer.catalog, settings)(name, name.reference)]
})
