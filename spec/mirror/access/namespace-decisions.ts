// The real decision on a private pull in an outage, for pods as the API server lists them.

import assert from 'node:assert/strict'
import { podLister } from '../../../lib/adapters/kubernetes/pods.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { MirrorEntry } from '../../../lib/base/core/lookup.ts'
import { type PodSandbox, userIdOf } from '../../../lib/base/core/pods.ts'
import { LimitedPulls } from '../../../lib/mirror/access/limited-pulls.ts'
import { type ImageFacts, imageAccess } from '../../../lib/mirror/access/rules/image-access.ts'
import { OutageFacts } from '../../../lib/mirror/admission/outage-facts.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'

export const digest = fakeDigest('api')
export const held = { registry: 'docker.io', repository: 'shop/api', reference: 'latest', digest }
export const image = 'shop/api'
export const configOf = (value: string) =>
  parseConfig(`{private: credentials, public: {duringOutage: ${value}}}`, 'config.yaml', { hostname: 'node' })
export const idOf = (namespace: string) => userIdOf({ namespace, pullSecrets: ['a', 'b'] })

export const pod = (
  namespace: string,
  spec: object = { containers: [{ name: 'app', image }] },
  status = {},
) => ({
  metadata: { namespace, name: 'api', uid: `uid-${namespace}` },
  spec: { imagePullSecrets: [{ name: 'b' }, { name: 'a' }], ...spec },
  status,
})
export const listing = (items: () => readonly object[] | undefined) =>
  podLister(
    async () => ({ status: items() ? 200 : 403, text: JSON.stringify({ items: items() }) }),
    'node',
    new AbortController().signal,
  )

export const [older, newer, untagged] = [fakeDigest('older'), fakeDigest('newer'), fakeDigest('untagged')]
/** In the order of their age. */
const tagged: Digest[] = [older, digest, newer]
const manifestUrl = 'https://registry-1.docker.io/v2/shop/api/manifests/latest'

export interface Situation {
  readonly isDown?: boolean
  readonly mode?: string
  readonly facts?: ImageFacts
  /** The builds that each namespace has run. */
  readonly ran?: Readonly<Record<string, readonly Digest[]>>
  /** Each has also run them with a pod that names no secret. */
  readonly hasRunWithoutSecrets?: boolean
  /** The build that the node has under the tag. */
  readonly own?: Digest
  readonly entry?: MirrorEntry | 'only'
  readonly hasNoEndpoint?: boolean
  readonly failsForContainerd?: boolean
  /** Starling may not list pods, as on a standalone host. */
  readonly isHost?: boolean
  readonly reference?: string
  readonly isDeclared?: boolean
  readonly silence?: 'silent' | 'page'
  readonly publicBuild?: Digest
  readonly withdrawn?: Readonly<Record<Digest, ImageFacts['withdrawal']>>
  readonly hasTriedAll?: boolean
  /** The registry limits Starling's anonymous requests. */
  readonly limits?: 'anonymous'
  /** No holder serves its manifest. */
  readonly unreadable?: Digest
  /** Every record has the time 1,000. By default, the namespaces are older. `unreadable` makes the API server fail. */
  readonly createdMs?: Readonly<Record<string, number | 'unreadable'>>
  /** Receives the name of each namespace that is read, and `credentials` for each test. */
  readonly requests?: string[]
  readonly credentials?: 'none' | 'containerd' | 'untestable'
  readonly sandboxes?: readonly PodSandbox[] | undefined
}

export function decide(pods: readonly object[] | undefined, situation: Situation = {}) {
  const {
    isDown = true,
    mode = 'namespaces',
    facts,
    ran = { shop: [digest] },
    reference = held.reference,
  } = situation
  const withdrawalOf = (build: { digest: Digest }) => situation.withdrawn?.[build.digest]
  const idsOf = (namespace: string) => [
    idOf(namespace),
    situation.hasRunWithoutSecrets && userIdOf({ namespace, pullSecrets: [] }),
  ]
  async function testCredentials() {
    situation.requests?.push('credentials')
    return situation.credentials === undefined
  }
  return new OutageFacts({
    hasTriedAll: async () => situation.hasTriedAll === true,
    images: {
      withdrawalOf,
      hostsOf: () => facts?.hosts,
      accessOf: (name) =>
        name.digest === situation.publicBuild
          ? { isOpen: true, reason: 'public' }
          : imageAccess(configOf(mode).access, name, {
              hasNeverResponded: false,
              withdrawal: withdrawalOf(name),
              ...facts,
            }),
    },
    records: {
      hasRun: (build, id, sinceMs = 0) =>
        sinceMs <= 1000 &&
        Object.entries(ran).some(
          ([name, builds]) => idsOf(name).includes(id ?? idOf(name)) && builds.includes(build.digest),
        ),
      isOwn: (_, build) => build === situation.own,
      buildsIn: () => [...tagged, untagged],
      taggedMs: (name, build) =>
        name.reference === 'latest' && tagged.includes(build) ? tagged.indexOf(build) : undefined,
    },
    audience: () => configOf(mode).access.outageAudience,
    held: () => [older, digest, situation.own ?? digest],
    choose: async () => digest,
    newestOf: async (_, builds) =>
      tagged.findLast((build) => builds.includes(build) && build !== situation.unreadable),
    mayChoose: () => true,
    silence: { find: async () => situation.silence, isDown: async () => isDown },
    hasNoEndpoint: () => situation.hasNoEndpoint === true,
    hasNeverResponded: () => facts?.hasNeverResponded === true,
    failsForContainerd: async () => situation.failsForContainerd,
    limits: new LimitedPulls({
      isLimited: async () => situation.limits !== undefined,
      clock: { monotonicMs: () => 0, wallMs: () => 0 },
    }),
    isDeclared: () => situation.isDeclared === true,
    manifestUrls: async (_, isReported) => [new URL(manifestUrl)].filter(isReported),
    listPods: situation.isHost ? undefined : listing(() => pods),
    async readNamespace(name) {
      situation.requests?.push(name)
      const createdMs = situation.createdMs?.[name] ?? 0
      return createdMs === 'unreadable' ? assert.fail('403') : { createdMs }
    },
    hasNodeCredentials: async () => situation.credentials === 'containerd',
    listSandboxes: async () => situation.sandboxes ?? assert.fail(),
    log: recordingLog(),
  }).authorize(
    { registry: held.registry, repository: held.repository, reference },
    situation.entry === 'only' ? undefined : (situation.entry ?? 'second'),
    situation.credentials === 'untestable' ? undefined : testCredentials,
  )
}

export const allows = async (...args: Parameters<typeof decide>) => (await decide(...args)).state === 'served'

/** A pod whose last pull has failed with this status of the registry. */
export function failed(namespace: string, status: number) {
  const name = 'docker.io/shop/api:latest'
  const message = `failed to pull and unpack image "${name}": failed to resolve reference "${name}": unexpected status from HEAD request to ${manifestUrl}: ${status}`
  return pod(namespace, undefined, {
    containerStatuses: [{ name: 'app', state: { waiting: { reason: 'ErrImagePull', message } } }],
  })
}
export const running = (namespace: string) =>
  pod(namespace, undefined, { containerStatuses: [{ name: 'app', state: { running: {} } }] })
export const both = { shop: [older, digest], bank: [newer] }
export const isUp = { isDown: false, ran: both }
