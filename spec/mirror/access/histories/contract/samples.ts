import { builds, type Pull, type RegistryState, type Step, type Tag } from './steps.ts'

export const web = { repository: 'open/web', tag: 'latest' } as const
export const shop = { repository: 'team/shop', tag: 'v1' } as const
const pullPrivate: readonly Step[] = [
  { type: 'push', ...shop, build: 0 },
  { type: 'pull', ...shop, node: 0, hasCredentials: true },
]
const importShop = { type: 'import', ...shop, tag: 'main', build: 0, node: 0 } as const
const checkPrivate = { type: 'pull', ...shop, node: 2, hasCredentials: false } as const

/** Short histories of ordinary operations, in each of which version 0.7.0 broke the contract. */
export const samples: Readonly<Record<string, readonly Step[]>> = {
  'when public tags move or are deleted, and in an outage': [
    ...[web, { ...web, tag: 'main' }].flatMap((name): Step[] => [
      { type: 'push', ...name, build: 0 },
      { type: 'pull', ...name, node: 0, hasCredentials: false },
      { type: 'push', ...name, build: 1 },
    ]),
    { type: 'pull', ...web, node: 1, hasCredentials: false },
    { type: 'delete', ...web },
    { type: 'registry', state: 'unreachable' },
  ],
  "when a private registry's endpoints are removed": [
    ...pullPrivate,
    { type: 'endpoints', endpoints: 'none' },
    { type: 'restart', node: 0 },
  ],
  'after another peer-to-peer mirror is removed': [
    ...pullPrivate,
    { type: 'endpoints', endpoints: 'mirror' },
    { ...checkPrivate, node: 1 },
    { type: 'endpoints', endpoints: 'registry' },
  ],
  'after a refused and an interrupted import of a private image': [
    ...pullPrivate,
    { ...importShop, outcome: 'refused' },
    { ...importShop, outcome: 'interrupted' },
    checkPrivate,
  ],
  'after an import is removed from a node that has the image under a second tag': [
    ...pullPrivate,
    { ...importShop, outcome: 'completed' },
    { ...checkPrivate, node: 1 },
    { type: 'remove', repository: shop.repository, tag: importShop.tag },
    checkPrivate,
  ],
}

export const push = (name: Tag, build: number): Step => ({ type: 'push', ...name, build })
export const pull = (name: Tag, node: number, hasCredentials = false) =>
  ({ type: 'pull', ...name, node, hasCredentials }) as const
export const registry = (state: RegistryState): Step => ({ type: 'registry', state })
const heldWeb = [push(web, 0), pull(web, 0)]

/** Outages in which version 0.8.0 failed, and which need no second entry in hosts.toml. */
export const outageSamples: Readonly<Record<string, readonly Step[]>> = {
  'when the registry responds 401 or 403': [...heldWeb, registry('broken-tokens'), registry('forbidden')],
  'when an endpoint responds 403, and the registry 503': [
    ...heldWeb,
    { type: 'endpoints', endpoints: 'lacking' },
    push(web, 1),
    registry('failing'),
  ],
  'when the quota allows only HEAD, and the tag has moved': [
    ...heldWeb,
    registry('quota'),
    push(web, 1),
    registry('up'),
  ],
}

/** Histories of one tag. Version 0.8.0 broke the contract in all but the last. */
export const tagSamples: Readonly<Record<string, readonly Step[]>> = {
  ...outageSamples,
  'when only anonymous requests or single ones fail': [
    ...heldWeb,
    registry('hiccup'),
    push(web, 1),
    registry('anonymous-limit'),
    pull(web, 1, true),
  ],
  'when only Starling cannot reach the registry, or it is slow': [
    ...heldWeb,
    registry('hidden'),
    push(web, 1),
    registry('slow'),
  ],
  'when K3s loads an old archive again': [
    ...heldWeb,
    { type: 'load', ...web, node: 1, by: 'k3s' },
    pull(web, 0),
    registry('failing'),
  ],
  'with an archive from before the installation': [
    { type: 'load', ...web, node: 0, by: 'earlier' },
    push(web, 0),
  ],
  'with a hotfix of a private tag, in an outage and after the release': [
    ...pullPrivate,
    registry('failing'),
    { type: 'load', ...shop, node: 1, by: 'ctr' },
    pull(shop, 1),
    pull(shop, 0, true),
    { type: 'unload', ...shop, node: 1 },
    push(shop, 1),
    registry('up'),
    pull(shop, 0, true),
  ],
  'in an outage after a failed pull': [
    ...heldWeb,
    push(web, 1),
    pull(web, 1),
    registry('quota'),
    push(web, 2),
    { ...pull(web, 1), isAbandoned: true },
    registry('failing'),
    pull(web, 1),
  ],
  'in an outage after a pull without Starling': [
    ...heldWeb,
    push(web, 1),
    { type: 'bypass', ...web, node: 1, isPurged: false },
    registry('failing'),
    pull(web, 1),
  ],
  'in an outage beside an old build that the registry has deleted': [
    push(web, 1),
    { type: 'bypass', ...web, node: 1, isPurged: true },
    ...heldWeb,
    registry('failing'),
  ],
  'when a private build follows a public one': [
    ...heldWeb,
    push(web, builds.restricted),
    pull(web, 1, true),
    registry('failing'),
  ],
}

export const missing = { tag: 'typo' }

/** Registries that fail in other ways than a closed port. Version 0.9.0 broke the contract in each. */
export const failureSamples: Readonly<Record<string, readonly Step[]>> = {
  'during a maintenance page, and in the outage after it': [
    ...heldWeb,
    registry('maintenance'),
    pull(web, 0),
    registry('failing'),
    pull(web, 1),
    registry('hidden-page'),
    push(web, 1),
  ],
  'with missing tags, a revoked secret and a quota': [
    ...pullPrivate,
    pull({ ...web, ...missing }, 0),
    pull({ ...shop, ...missing }, 0, true),
    { ...pull(shop, 1, true), isRevoked: true },
    registry('hidden'),
    pull({ ...web, ...missing }, 1),
    registry('quota'),
    push(web, 0),
    pull(web, 1),
  ],
}

/** It needs real time. */
export const slowCacheSample: readonly Step[] = [
  { type: 'endpoints', endpoints: 'cache' },
  ...heldWeb,
  registry('stalled'),
  pull({ ...web, ...missing }, 0),
  push(web, 1),
  pull(web, 0),
]

/** Only the simulation has pods. */
export const namespaceSample: readonly Step[] = [
  ...['shop', 'bank'].flatMap((namespace, build) => [
    push(shop, build),
    { ...pull(shop, 0, true), namespace },
  ]),
  ...(['failing', 'maintenance'] as const).flatMap((state) => [
    registry(state),
    ...['shop', 'bank', 'guest', 'shop'].flatMap((namespace) =>
      [0, 1].map((node) => ({ ...pull(shop, node, namespace !== 'guest'), namespace })),
    ),
  ]),
]

export const podOf = (namespace: string, name: Tag, node: number, more: Partial<Pull> = {}) =>
  ({ ...pull(name, node, namespace !== 'guest'), namespace, ...more }) as Step
export const recover: Step = { type: 'recover' }
export const declare = (isDown: boolean): Step => ({ type: 'declare', isDown })
export const runsShop = [push(shop, 0), podOf('shop', shop, 0)]
export const runsWeb = [push(web, 0), podOf('shop', web, 0)]
export const everyPod = (name: Tag, node = 1) =>
  ['guest', 'shop'].map((namespace) => podOf(namespace, name, node))

const withdrawnBeforeOutage = (state: RegistryState): Step[] => [
  ...runsWeb,
  registry(state),
  ...everyPod(web),
  registry('failing'),
  { type: 'wait', seconds: 130 },
  ...everyPod(web),
  recover,
  registry('failing'),
  podOf('guest', web, 2),
]

/** Version 0.15.0 broke the rules in each. Only the simulation has pods. */
export const quickPodSamples: Readonly<Record<string, readonly Step[]>> = {
  'a rotated secret and a refusal of all clients leave a namespace its image': [
    ...runsShop,
    podOf('shop', shop, 1, { isRevoked: true }),
    registry('refusing'),
    podOf('shop', shop, 0),
    recover,
    registry('unreachable'),
    ...everyPod(shop),
  ],
  'a pod with the policy Always outlasts a brief limit': [
    ...runsWeb,
    push(web, 1),
    podOf('guest', web, 1, { isBrieflyLimited: true }),
  ],
  'a pod with a stale and a valid secret outlasts a brief limit': [
    ...runsWeb,
    push(web, 1),
    podOf('bank', web, 1, { hasCredentials: true, hasStaleSecret: true, isBrieflyLimited: true }),
  ],
  "an outage takes no node's tag back to another namespace's older build": [
    ...runsShop,
    push(shop, 1),
    podOf('bank', shop, 1),
    registry('failing'),
    podOf('shop', shop, 1),
    podOf('bank', shop, 1),
    podOf('shop', shop, 2),
  ],
  'an image that was blocked before an outage is public after a healthy minute':
    withdrawnBeforeOutage('blocked'),
}

/** One history for each further situation of the rules. */
export const podSamples: Readonly<Record<string, readonly Step[]>> = {
  'an image that was refused before an outage is public after a healthy minute':
    withdrawnBeforeOutage('locked'),
  'a deleted private tag leaves a namespace its other tags': [
    ...runsShop,
    push({ ...shop, tag: 'main' }, 1),
    podOf('shop', { ...shop, tag: 'main' }, 0),
    { type: 'delete', ...shop, tag: 'main' },
    podOf('shop', { ...shop, tag: 'main' }, 1),
    recover,
    registry('failing'),
    ...everyPod(shop),
  ],
  "a lasting limit gives every pod the cluster's build": [
    ...runsWeb,
    ...runsShop,
    push(web, 1),
    registry('limit'),
    podOf('guest', web, 2, { policy: 'IfNotPresent' }),
    ...everyPod(web),
    ...everyPod(shop),
  ],
  "a pod's second secret gets the new private build while the registry fails only for Starling": [
    push(shop, 0),
    podOf('shop', shop, 0, { hasStaleSecret: true }),
    push(shop, 1),
    registry('hiccup'),
    podOf('shop', shop, 1, { hasStaleSecret: true }),
    registry('failing'),
    podOf('shop', shop, 2, { hasStaleSecret: true }),
  ],
  'a deleted public tag that was refused for a while starts after a healthy minute': [
    ...runsWeb,
    registry('locked'),
    podOf('guest', web, 1),
    { type: 'delete', ...web },
    recover,
    podOf('guest', web, 1),
  ],
  "only a declaration overrules an account's limit and a block": [
    ...runsShop,
    ...runsWeb,
    ...(
      [
        ['account-limit', shop],
        ['blocked', web],
      ] as const
    ).flatMap(([state, name]) => [
      registry(state),
      podOf('shop', name, 1),
      declare(true),
      ...everyPod(name),
      declare(false),
      podOf('shop', name, 2),
    ]),
  ],
  'a registry that drops packets is down for public and private images': [
    ...runsWeb,
    ...runsShop,
    registry('silent'),
    ...everyPod(shop),
    ...everyPod(web),
  ],
  "a pod's second secret gets the registry's build": [
    ...runsWeb,
    push(web, 1),
    registry('locked'),
    podOf('shop', web, 1, { hasStaleSecret: true }),
  ],
  "a pod's status tells broken storage from a refused secret": [
    ...runsShop,
    registry('broken-storage'),
    podOf('shop', shop, 1, { isRevoked: true }),
    ...everyPod(shop),
  ],
  'the pull policy decides whether a pod accepts a replaced build': [
    ...runsWeb,
    push(web, 1),
    registry('quota'),
    podOf('guest', web, 1),
    podOf('guest', web, 1, { policy: 'IfNotPresent' }),
  ],
}

/** A job with a wrong password follows another job's pull. */
export const hostSample: readonly Step[] = [
  ...pullPrivate,
  ...heldWeb,
  ...(['anonymous-limit', 'failing', 'limit', 'broken-tokens'] as const).flatMap((state) => [
    registry(state),
    { ...pull(shop, 1, true), isRevoked: true },
    pull(web, 1),
  ]),
]

/** It needs no pod, so real containerd can play it too. */
export const withdrawalSample: readonly Step[] = [
  ...heldWeb,
  registry('blocked'),
  pull(web, 1),
  registry('failing'),
  declare(true),
  pull(web, 1),
  declare(false),
  recover,
  registry('failing'),
  pull(web, 1),
  registry('locked'),
  pull(web, 1),
  push(web, 1),
  { ...pull(web, 1, true), hasStaleSecret: true },
]
