import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PodFacts } from '../../../lib/base/core/pods.ts'
import { LimitedPulls } from '../../../lib/mirror/access/limited-pulls.ts'
import { reportsRateLimit } from '../../../lib/mirror/access/rules/pull-errors.ts'
import { decide, digest, failed, image, isUp, pod, type Situation } from './namespace-decisions.ts'

const limited: Situation = { ...isUp, limits: 'anonymous', hasTriedAll: true }
const pinned = `docker.io/${image}@${digest}`
const message = `failed to pull and unpack image "${pinned}": failed to resolve reference "${pinned}": unexpected status: 429`
const byDigest = pod(
  'shop',
  { containers: [{ name: 'app', image: pinned }] },
  { containerStatuses: [{ name: 'app', state: { waiting: { reason: 'ErrImagePull', message } } }] },
)

describe('a private image under a rate limit', () => {
  for (const [title, pods, situation, expected] of [
    ['is served to a pod whose status shows the limit', [failed('shop', 429)], limited, 'limited'],
    ["is served to that pod's new sibling", [failed('shop', 429), pod('shop')], limited, 'limited'],
    [
      'is withheld if only the pod is limited',
      [failed('shop', 429)],
      { ...isUp, hasTriedAll: true },
      'unproven',
    ],
    ['is withheld if only Starling is known to be limited', [pod('shop')], limited, 'unproven'],
    ['is withheld from a refused pod', [failed('shop', 401)], limited, 'unproven'],
    ['is withheld beside a refused pod', [failed('shop', 429), failed('bank', 401)], limited, 'unproven'],
    ['is withheld beside a refused sibling', [failed('shop', 429), failed('shop', 403)], limited, 'unproven'],
    [
      "is withheld beside another namespace's new pod",
      [failed('shop', 429), pod('bank')],
      limited,
      'unproven',
    ],
    ['is withheld from a pod without a record', [failed('guest', 429)], limited, 'no-pod'],
    [
      'is withheld before containerd has tried the registry',
      [failed('shop', 429)],
      { ...limited, entry: 'first' },
      'unproven',
    ],
    [
      'waits for the further secrets of the pod',
      [failed('shop', 429)],
      { ...limited, hasTriedAll: false },
      'untried',
    ],
    [
      'is withheld if containerd hides a limit of the token service',
      [failed('shop', 424)],
      limited,
      'unproven',
    ],
    [
      'needs no further secret for a digest',
      [byDigest],
      { ...limited, hasTriedAll: false, reference: digest },
      'limited',
    ],
  ] satisfies [string, object[], Situation, string][])
    it(title, async () => {
      const decision = await decide(pods, situation)
      assert.equal(decision.state === 'served' ? decision.proof : decision.state, expected)
    })
})

const name = { registry: 'r.test', repository: 'app', reference: '1' }
const start = (image = 'r.test/app:1') =>
  `failed to pull and unpack image "${image}": failed to resolve reference "${image}": `
const atManifest = `${start()}unexpected status from HEAD request to https://r.test/v2/app/manifests/1: 429 Too Many Requests`
const podWith = (...pullErrors: string[]): PodFacts => ({
  namespace: 'shop',
  name: 'api',
  uid: 'uid',
  pullSecrets: ['a'],
  isFinished: false,
  images: [{ name: 'r.test/app:1', isAwaited: true, hasFailed: pullErrors.length > 0 }],
  pullErrors,
})

it("a pod's status shows a rate limit only in containerd's words, and only for the pulled image", () => {
  for (const [message, expected] of [
    [atManifest, true],
    [
      `Back-off pulling image "r.test/app:1": ErrImagePull: [rpc error: code = Unknown desc = ${start()}401, ${atManifest}]`,
      true,
    ],
    [
      `${start()}failed to authorize: failed to fetch oauth token: unexpected status from POST request to https://t.test/token: 429`,
      true,
    ],
    [
      `${start()}failed to authorize: failed to fetch anonymous token: unexpected status: 429 Too Many Requests`,
      true,
    ],
    [`${start()}pulling from host r.test failed with status code [manifests 1]: 429 Too Many Requests`, true],
    [
      `${start()}unexpected status from HEAD request to https://127.0.0.1/v2: 424 Starling's own request failed: 429`,
      false,
    ],
    [
      `${start('other.test/app:1')}unexpected status from HEAD request to https://other.test: 400 ${atManifest}`,
      false,
    ],
    [atManifest.replace('429', '4290'), false],
    [atManifest.padEnd(5_000), false],
  ] as const)
    assert.equal(reportsRateLimit(podWith(message), name), expected, message)
})

it("a user's limit covers its later pods at that registry for five minutes, and their pulls do not prolong it", async () => {
  let nowMs = 0
  const clock = { monotonicMs: () => nowMs, wallMs: () => 0 }
  const pulls = new LimitedPulls({ isLimited: async () => true, clock })
  assert.equal(await pulls.areLimited([podWith(atManifest)], name), true)
  nowMs = 299_000
  assert.equal(await pulls.areLimited([podWith()], { ...name, repository: 'other' }), true)
  assert.equal(await pulls.areLimited([podWith()], { ...name, registry: 'other.test' }), false)
  assert.equal(await pulls.areLimited([{ ...podWith(), pullSecrets: ['b'] }], name), false)
  nowMs = 300_000
  assert.equal(await pulls.areLimited([podWith()], name), false)
})
