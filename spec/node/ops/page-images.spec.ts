import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { parseReference } from '../../../lib/base/core/reference.ts'
import {
  copiesNote,
  fullNames,
  namedImages,
  outageAnswer,
  parseName,
  shownName,
  unlistedImage,
} from '../../../lib/node/ops/page/image-words.js'
import { fakeNodeView } from './fake-node-view.ts'

const [sample] = fakeNodeView().images() as [ImageView]
const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`

function imageOf(reference: string, digit: string): ImageView {
  const { registry, repository, tag = '' } = parseReference(reference)
  return { ...sample, reference, registry, repository, tag, digest: digestOf(digit) }
}

const images = [
  imageOf('docker.io/library/alpine:latest', '1'),
  imageOf('r.test:5000/team/app:1.0', '2'),
  imageOf('r.test:5000/team/app:1.0', '3'),
  imageOf(`r.test:5000/team/pinned@${digestOf('4')}`, '4'),
  imageOf('r.test:5000/both:1', '5'),
  imageOf('s.test/both:1', '6'),
  imageOf('docker.io/team/hub:1', '7'),
  imageOf('s.test/team/hub:1', '8'),
]

/** Searches the list as the node does. */
function resolve(text: string): string[] {
  const wanted = parseName(text)
  const found = images.filter(
    ({ reference, digest }) => reference.includes(wanted.search) || digest.includes(wanted.search),
  )
  return fullNames(wanted, namedImages(wanted, found))
}

it('Explain accepts every name as its row shows it', () => {
  for (const image of images) {
    assert.deepEqual(resolve(image.reference), [image.reference])
    assert.deepEqual(resolve(` ${shownName(image)} ${image.registry}`), [image.reference])
    assert.deepEqual(resolve(image.digest.slice(0, 19)), [image.digest])
  }
})

it('Explain accepts the name of a failing image that no node has, as an incident shows it', () => {
  const failing = [
    'r.test:5000/team/model:2',
    `r.test:5000/team/lost@${digestOf('9')}`,
    'docker.io/library/busybox:1',
    'r.test:5000/twice:1',
    's.test/twice:1',
    'an excluded image',
  ]
  for (const [text, ...names] of [
    ['team/model:2', 'r.test:5000/team/model:2'],
    ['team/lost@sha256:999999999999', `r.test:5000/team/lost@${digestOf('9')}`],
    ['library/busybox:1', 'docker.io/library/busybox:1'],
    ['twice:1', 'r.test:5000/twice:1', 's.test/twice:1'],
    ['team/model:3'],
    ['model:2'],
  ] as const) {
    const wanted = parseName(text)
    assert.deepEqual(fullNames(wanted, namedImages(wanted, failing.map(unlistedImage))), names, text)
  }
})

it('a name without its registry prefers Docker Hub, and is never guessed among other registries', () => {
  for (const [text, ...names] of [
    ['alpine', 'docker.io/library/alpine:latest'],
    ['registry-1.docker.io/library/alpine', 'docker.io/library/alpine:latest'],
    ['team/hub:1', 'docker.io/team/hub:1'],
    ['team/app:1.0', 'r.test:5000/team/app:1.0'],
    ['team/pinned@sha256:444444444444', `r.test:5000/team/pinned@${digestOf('4')}`],
    ['team/app:9@sha256:333333333333', `r.test:5000/team/app@${digestOf('3')}`],
    ['both:1', 'r.test:5000/both:1', 's.test/both:1'],
    ['app:1.0'],
    ['team/app:1'],
    ['docker.io/team/app:1.0'],
    ['s.test/team/app@sha256:222222222222'],
  ])
    assert.deepEqual(resolve(text ?? ''), names, text)
})

it('an image starts in an outage only if its outlook says so', () => {
  const answerOf = (
    pullable: boolean,
    reason: 'public' | 'namespaces' | 'private',
    neededAtStartup = false,
  ) =>
    Object.values(outageAnswer({ withoutRegistry: { pullable, reason, neededAtStartup, detail: '' } })).join()
  assert.equal(outageAnswer({}).answer, 'unknown')
  assert.deepEqual(
    [
      answerOf(true, 'public'),
      answerOf(true, 'namespaces'),
      answerOf(false, 'private'),
      answerOf(false, 'public', true),
    ],
    ['yes,', 'yes,its namespaces, in an outage', 'no,private', 'no,needed-at-startup'],
  )
})

it('the loss of a last copy never improves the note', () => {
  const withCopies = (wholeCount: number) => ({ ...sample, wholeCount })
  const noteOf = (image: ImageView) => copiesNote([withCopies(2), image]).replace(/^2\simages, /, '')
  assert.deepEqual(
    [withCopies(3), withCopies(1), withCopies(0), { ...withCopies(0), lastHolders: ['a'] }].map(noteOf),
    [
      'none with a single copy.',
      '1 with a single copy.',
      '1 without a complete copy.',
      '1 without a live holder.',
    ],
  )
})
