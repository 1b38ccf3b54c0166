import { hash } from 'node:crypto'
import type { RegistryControl } from '../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../lib/base/core/reference.ts'
import { systemClock } from '../../lib/base/system/clock.ts'
import { RequestAccess } from '../../lib/mirror/access/request-access.ts'
import { FailedPulls } from '../../lib/mirror/activity/failed-pulls.ts'
import { TagFacts } from '../../lib/mirror/admission/tag-facts.ts'
import { createRegistryControl, type RegistryControlOptions } from '../../lib/mirror/routing/control.ts'
import { ClusterBuilds, type ClusterBuildsOptions } from '../../lib/mirror/tags/cluster-builds.ts'
import { MachineTags } from '../../lib/mirror/tags/machine-tags.ts'
import { originalNamesIn } from '../../lib/mirror/tags/original-names.ts'
import { PullAttempts } from '../../lib/mirror/tags/pull-attempts.ts'
import { PullRecords } from '../../lib/mirror/tags/pull-records.ts'
import { TagPulls } from '../../lib/mirror/tags/tag-pulls.ts'
import { TagSource } from '../../lib/mirror/tags/tag-source.ts'
import { resolvedAccess } from './access-settings.ts'
import { recordingLog, recordingMetrics } from './fake-cluster.ts'
import { testSelector } from './source-selector.ts'

type TestControlOptions = Pick<RegistryControlOptions, 'catalog' | 'membership' | 'mirrors'> &
  Partial<RegistryControlOptions> & {
    readonly private?: readonly string[]
    readonly machineTags?: MachineTags
  }

/** No download is in progress, and a claim gets the known holders. */
export const noFlights: RegistryControlOptions['flights'] = {
  holdersFor: async (_, { holders }) => holders,
  beginPull() {},
  expect: async () => {},
  lead: async () => {},
  serves: () => false,
  note: async () => {},
  watch: () => undefined,
  sendHeadersEarly: async () => undefined,
  nodeCount: () => 1,
}

/** An image without layers that suits every platform. */
/** A manifest that needs no other blob, because it embeds its configuration. */
export const artifact = Buffer.from(
  JSON.stringify({
    schemaVersion: 2,
    config: { digest: `sha256:${hash('sha256', '{}')}`, size: 2, data: btoa('{}') },
    layers: [],
  }),
)

const ignore = () => {}

/** Tags without notes or a registry. */
export function uncheckedTags(parts: Omit<ClusterBuildsOptions, 'notes' | 'images'>, clock = systemClock) {
  const common = {
    clock,
    pulls: new TagPulls(new PullRecords(), clock),
    notes: { of: () => [], isOwn: () => false, served: ignore },
    images: {
      accessOf: () => ({ isOpen: true, reason: 'unrestricted' }) as const,
      dependsOnBuild: () => false,
    },
    check: async () => ({ state: 'no-upstream' }) as const,
  }
  const builds = new ClusterBuilds({ ...parts, ...common })
  const resolver = new TagFacts({
    ...common,
    builds,
    isUnavailable: async () => false,
    publicBy: () => undefined,
    isUnrestricted: () => true,
    hasOtherMirror: () => false,
    metrics: recordingMetrics(),
  })
  return {
    builds,
    resolver,
    newNodes: { resolver, isDeclared: () => false, hostsOf: async () => undefined, limitOf: () => undefined },
    pulls: common.pulls,
    attempts: new PullAttempts({
      records: new PullRecords(),
      originalOf: (_, asked) => asked,
      isLimited: () => false,
      isStillLimited: async () => false,
      isStandalone: async () => false,
      listPods: undefined,
      listRunning: async () => [],
      clock,
    }),
    failures: new FailedPulls({
      ...common,
      filter: new OfferFilter(),
      isHeld: () => false,
      heldBuilds: () => [],
      repositoryOf: () => ({ isPrivate: false, tags: [] }),
      listPods: undefined,
      originalsOf: (_, asked) => [asked],
      health: { list: () => [] },
    }),
  }
}

/**
 * The real control plane with default settings. Unless specified, no registry is reachable, no image is private, and every
 * tag names an artifact.
 */
export function testControl(options: TestControlOptions): RegistryControl {
  const { catalog, membership, clock = systemClock } = options
  const machine = { os: 'linux', architecture: 'amd64', variant: undefined }
  const machineTags =
    options.machineTags ?? new MachineTags({ catalog, membership, machine, read: async () => artifact })
  const { tagRules = () => ({ resolve: true, disputed: 'refuse' }) as const } = options
  return createRegistryControl({
    tagRules,
    access: new RequestAccess({
      catalog,
      settings: () => resolvedAccess({ private: options.private ?? [] }),
      originalsOf: originalNamesIn(catalog, tagRules),
      images: {
        isOpen: async () => false,
        isOpenToAnyClient: async () => false,
        isOpenRepository: () => false,
        accessOf: () => ({ isOpen: false, reason: 'private' }),
      },
      checkPull: () => ({ isServed: () => false, isPrivate: async () => true }),
      isImport: () => false,
      parentsOf: async () => [],
      readLocal: async () => undefined,
    }),
    tagSource: new TagSource({
      catalog,
      machineTags,
      clock,
      quarantine: { has: () => false, size: () => 0 },
      probe: async () => 'no-upstream',
    }),
    tags: options.tags ?? uncheckedTags({ catalog, machineTags, tagRules }, clock),
    bypassedTags: new Set(),
    filter: new OfferFilter(),
    selector: options.selector ?? testSelector({ catalog, membership }),
    flights: noFlights,
    quarantine: { markCorrupt: ignore },
    isListing: () => false,
    isOffline: () => false,
    clock,
    log: recordingLog(),
    metrics: recordingMetrics(),
    requested: ignore,
    answering: ignore,
    onMissing: ignore,
    onDamaged: ignore,
    onVerified: ignore,
    ...options,
  })
}
