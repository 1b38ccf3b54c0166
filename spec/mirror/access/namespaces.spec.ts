import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  allows,
  both,
  decide,
  digest,
  failed,
  image,
  isUp,
  newer,
  pod,
  running,
  type Situation,
  untagged,
} from './namespace-decisions.ts'

for (const [title, pods, situation, expected] of [
  ['a namespace gets its own newest build', [pod('shop')], { ran: both }, { digest }],
  [
    'a namespace gets its own build beside a pod that runs a newer one',
    [pod('shop'), running('bank')],
    { ran: both },
    { digest, namespaces: ['shop'] },
  ],
  [
    'a namespace gets its own build beside a pod that runs an older one',
    [running('shop'), pod('bank')],
    { ran: both },
    { digest: newer },
  ],
  ...[[pod('shop')], [pod('bank'), pod('shop')]].map((pods): [string, object[], Situation, object] => [
    `a node's tag goes back to no older build for ${pods.length} waiting pods, even in a declared outage`,
    pods,
    { ran: both, own: newer, isDeclared: true },
    { state: 'older-build', pod: 'shop/api' },
  ]),
  ["a node's tag moves on to a newer build", [pod('bank')], { ran: both, own: digest }, { digest: newer }],
  ["a node's own build is served again", [pod('shop')], { ran: both, own: digest }, { digest }],
  [
    'namespaces that wait together get the oldest of their builds',
    [pod('bank'), pod('shop')],
    { ran: both },
    { digest },
  ],
  [
    "a namespace whose build is unavailable gets no other namespace's newer one",
    [pod('bank'), pod('shop')],
    { ran: { shop: [digest], bank: [newer] }, unreadable: digest },
    { state: 'other-build', pod: 'shop/api' },
  ],
  [
    "a namespace whose build is unavailable gets another waiting namespace's older one",
    [pod('bank'), pod('shop')],
    { ran: both, unreadable: newer },
    { digest },
  ],
  [
    "a namespace with a record only for another tag does not block a neighbour's pull",
    [pod('shop'), pod('bank')],
    { ran: { ...both, bank: [untagged] } },
    { digest },
  ],
  [
    'a record for a public build of the repository opens no private one',
    [pod('shop'), pod('guest')],
    { ran: { shop: [digest], guest: [untagged] }, publicBuild: untagged },
    { state: 'no-record', pod: 'guest/api' },
  ],
  [
    'a record for a build that was public until its withdrawal opens no private one',
    [pod('shop'), pod('guest')],
    { ran: { shop: [digest], guest: [untagged] }, withdrawn: { [untagged]: 'refused' } },
    { state: 'no-record', pod: 'guest/api' },
  ],
  [
    'a namespace with a record only for another tag gets no build by itself',
    [pod('bank')],
    { ran: { ...both, bank: [untagged] } },
    { state: 'no-pod' },
  ],
  [
    "a pod without a record blocks another namespace's pull, and is named",
    [pod('shop'), running('guest')],
    {},
    { state: 'no-record', pod: 'guest/api' },
  ],
  [
    'a digest is served to its namespace',
    [pod('shop', { containers: [{ image: `${image}@${digest}` }] })],
    { reference: digest },
    { digest },
  ],
  [
    'a digest is not served to a namespace that has run another one',
    [pod('shop', { containers: [{ image: `${image}@${newer}` }] })],
    { reference: newer, ran: both },
    { state: 'no-pod' },
  ],
  ["a server error in a pod's status proves an outage", [failed('shop', 500)], isUp, { proof: 'reported' }],
  [
    "a server error in a pod's status proves an outage for a new pod with the same secrets",
    [failed('shop', 502), pod('shop')],
    isUp,
    { proof: 'reported' },
  ],
  [
    "a server error in a pod's status proves no outage before containerd has failed again",
    [failed('shop', 500)],
    { ...isUp, entry: 'first' },
    { state: 'unproven' },
  ],
  [
    "a server error in a pod's status gives that pod no record",
    [failed('guest', 500)],
    isUp,
    { state: 'no-pod' },
  ],
  ["a refusal in a pod's status proves no outage", [failed('shop', 401)], isUp, { state: 'unproven' }],
  [
    "a refused pod cannot use another pod's server error",
    [failed('shop', 500), failed('bank', 401)],
    isUp,
    { state: 'not-failing', pod: 'bank/api' },
  ],
  [
    "a new pod cannot use another namespace's server error",
    [failed('shop', 500), pod('bank')],
    isUp,
    { state: 'not-failing', pod: 'bank/api' },
  ],
  [
    "a sibling's refusal outweighs a server error",
    [failed('shop', 500), failed('shop', 401)],
    isUp,
    { state: 'not-failing' },
  ],
  [
    'a declared outage applies although the registry responds',
    [pod('shop')],
    { ...isUp, isDeclared: true, facts: { hasNeverResponded: true } },
    { proof: 'declared' },
  ],
  [
    'a declared outage leaves the first attempt to the registry',
    [pod('shop')],
    { isDeclared: true, entry: 'first' },
    { state: 'unproven' },
  ],
  [
    'a declared outage lets the cluster serve a retry immediately',
    [failed('shop', 401)],
    { isDeclared: true, entry: 'first' },
    { proof: 'declared' },
  ],
  [
    "in a declared outage, another pod's failure makes no pull a retry",
    [failed('shop', 401), pod('bank')],
    { isDeclared: true, entry: 'first', ran: both },
    { state: 'unproven' },
  ],
  [
    "in a declared outage, another image's failure makes no pull a retry",
    [
      {
        ...failed('shop', 401),
        spec: pod('shop', {
          containers: [
            { name: 'app', image: 'other' },
            { name: 'second', image },
          ],
        }).spec,
      },
    ],
    { isDeclared: true, entry: 'first' },
    { state: 'unproven' },
  ],
  [
    'a declared outage gives a namespace no record',
    [pod('guest')],
    { isDeclared: true },
    { state: 'no-pod' },
  ],
  [
    'a declared outage has no effect without public.duringOutage',
    [pod('shop')],
    { isDeclared: true, mode: 'false' },
    { state: 'no-pod' },
  ],
  [
    'containerd does not wait for a silent registry',
    [pod('shop')],
    { entry: 'first', silence: 'silent' },
    { proof: 'confirmed' },
  ],
  [
    'a web page in place of the manifest is an outage',
    [pod('shop')],
    { ...isUp, entry: 'first', silence: 'page' },
    { proof: 'page' },
  ],
  [
    'a silent registry gives a namespace no record',
    [pod('guest')],
    { entry: 'first', silence: 'silent' },
    { state: 'no-pod' },
  ],
  [
    "a sibling's error about another image does not outweigh a server error",
    [
      failed('shop', 500),
      pod(
        'shop',
        {
          containers: [
            { name: 'app', image },
            { name: 'side', image: 'other' },
          ],
        },
        {
          containerStatuses: [
            { name: 'side', state: { waiting: { reason: 'ErrImagePull', message: 'other: 401' } } },
          ],
        },
      ),
    ],
    isUp,
    { proof: 'reported' },
  ],
  [
    "a silence that is found only at the second entry does not replace the peers' confirmation",
    [pod('shop')],
    { ...isUp, silence: 'silent' },
    { state: 'unproven' },
  ],
  [
    'a public build goes to a namespace that has run only an older one',
    [pod('shop'), pod('bank')],
    { ran: { shop: [digest], bank: [newer] }, unreadable: digest, publicBuild: newer },
    { digest: newer },
  ],
  [
    'a namespace that has run another tag is reported to lack a record for this one',
    [pod('bank')],
    { ran: { shop: [digest], bank: [untagged] } },
    { state: 'no-pod', lacks: 'record' },
  ],
  [
    'a namespace whose only build is unavailable is reported to lack the build',
    [pod('shop')],
    { unreadable: digest },
    { state: 'no-pod', lacks: 'build' },
  ],
] satisfies [string, object[], Situation, object][])
  it(title, async () => assert.partialDeepStrictEqual(await decide(pods, situation), expected))

const named = [{ name: 'app', image: 'index.docker.io/shop/api:latest' }]
const other = [{ name: 'main', image: 'other' }]
for (const spec of [
  { containers: named },
  { initContainers: named, containers: other },
  { ephemeralContainers: named, containers: other },
  { volumes: [{}, { image: { reference: image } }], containers: other },
])
  it(`counts an image in ${Object.keys(spec)[0]}, for and against a pull`, async () => {
    assert.equal(await allows([pod('shop', spec)]), true)
    assert.equal(await allows([pod('shop'), pod('bank', spec)]), false)
    assert.equal(await allows([pod('shop'), pod('bank', spec, { phase: 'Failed' })]), true)
  })

for (const [title, ...args] of [
  ['without a pod', []],
  ['if the API server refuses the list', undefined],
  ['to a pod with other secrets', [pod('shop', { containers: named, imagePullSecrets: [] })]],
  [
    'beside a pod that already runs it',
    [pod('shop', undefined, { containerStatuses: [{ name: 'app', state: { running: {} } }] })],
  ],
  [
    'beside a name that Starling cannot parse',
    [pod('shop'), pod('bank', { containers: [{ image: 'shop/api@sha512:0' }] })],
  ],
  ['while the registry responds', [pod('shop')], { isDown: false }],
  ['if Starling has never reached the registry', [pod('shop')], { facts: { hasNeverResponded: true } }],
  ["if Starling cannot read the registry's hosts", [pod('shop')], { facts: { hosts: 'unknown' } }],
  ['without the setting', [pod('shop')], { mode: 'false' }],
] satisfies [string, ...Parameters<typeof allows>][])
  it(`refuses a private image ${title}`, async () => assert.equal(await allows(args[0], args[1]), false))
