import {
  declare,
  everyPod,
  podOf,
  pull,
  push,
  recover,
  registry,
  runsShop,
  runsWeb,
  shop,
  web,
} from './samples.ts'
import type { Step } from './steps.ts'

/** Version 0.16.0 broke the rules in each. */
export const userSamples: Readonly<Record<string, readonly Step[]>> = {
  'an outage does not undo the rollback of a private tag': [
    ...runsShop,
    push(shop, 1),
    podOf('shop', shop, 1),
    push(shop, 0),
    podOf('shop', shop, 0),
    registry('unreachable'),
    ...[0, 1, 2].map((node) => podOf('shop', shop, node)),
  ],
  "a newer build that no pod has run does not block a namespace's own": [
    ...runsShop,
    push(shop, 1),
    { ...pull(shop, 1, true), isUnused: true },
    registry('failing'),
    podOf('shop', shop, 1),
  ],
  'the cluster serves an authorized manifest if its download fails, but not if it is blocked': [
    push(shop, 0),
    podOf('shop', shop, 0, { isUnused: true }),
    ...(['blocked-download', 'quota', 'failing-download', 'hanging-download'] as const).flatMap(
      (state): Step[] => [
        registry(state),
        podOf('bank', shop, 1, { isUnused: true }),
        podOf('guest', shop, 2),
        { type: 'evict', ...shop, build: 0, node: 1 },
        recover,
      ],
    ),
  ],
  "a namespace does not inherit an earlier tenant's image, and gets its own record": [
    ...runsShop,
    { type: 'recreate', namespace: 'shop' },
    registry('failing'),
    ...[0, 1].map((node) => podOf('shop', shop, node, { isRevoked: true })),
    recover,
    podOf('shop', shop, 0),
    registry('failing'),
    podOf('shop', shop, 1),
  ],
  'a pod whose Secret is missing needs a declared outage': [
    ...runsShop,
    ...(['failing', 'silent'] as const).flatMap((state) => [
      registry(state),
      podOf('shop', shop, 1, { lacksSecrets: true }),
      podOf('shop', shop, 2, { isRevoked: true }),
    ]),
    declare(true),
    podOf('shop', shop, 1, { lacksSecrets: true }),
  ],
  'an image is no longer public if the destination policy stops its check': [
    ...runsWeb,
    registry('diverted'),
    ...everyPod(web),
    podOf('guest', web, 2),
    recover,
    registry('failing'),
    podOf('guest', web, 2),
  ],
}
