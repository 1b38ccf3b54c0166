// Imitates how the common registries respond to a client without credentials. The responses follow their sources, manuals and bug
// reports. Only Distribution and Gitea also run in the tests.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { elapse } from '../../support/elapse.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { digest, name, type Respond, serves, setUp } from './checked-hosts.ts'
import { json, sends, token, withApiHeader, withHeader, withRealm, withTokens } from './responders.ts'

const errors = (status: number, code: string) =>
  sends(status, `${json}; charset=utf-8`, JSON.stringify({ errors: [{ code, message: code.toLowerCase() }] }))
const text = (status: number, body: string) => sends(status, 'text/plain; charset=utf-8', body)
const withChallenge = (challenge: string, respond: Respond) =>
  withHeader('www-authenticate', challenge, respond)
const afterToken = (registry: Respond) => withTokens(token, registry)
const unauthorized = errors(401, 'UNAUTHORIZED')
const standardRefusal = withApiHeader(withRealm(unauthorized))
const lacksScope = withApiHeader(withRealm(unauthorized, ',error="insufficient_scope"'))
const harborBlock = errors(412, 'PROJECTPOLICYVIOLATION')
/** The API root of every registry exists, or demands a login. */
const withRoot =
  (respond: Respond): Respond =>
  (response, request) =>
    (request.url === '/v2/' ? standardRefusal : respond)(response, request)

/** The results of the probe for access, of the check of a tag, and of the check for an outage. */
const verdicts = {
  refused: { access: 'refused', denial: 'refused', tag: 'refused', flags: ['isDenied'], registry: 'up' },
  blocked: { access: 'refused', denial: 'blocked', tag: 'refused', flags: ['isBlocked'], registry: 'up' },
  deleted: { access: 'missing', denial: 'deleted', tag: 'missing', flags: [], registry: 'up' },
  limited: { access: 'unknown', denial: undefined, tag: 'down', flags: ['limit'], registry: 'limited' },
}

/** Where a registry responds alike in several situations, Starling cannot tell them apart, and they share a row. */
const cases: readonly (readonly [situation: string, Respond, keyof typeof verdicts])[] = [
  [
    'Harbor has a private image',
    afterToken(withApiHeader(withChallenge('Basic realm="harbor"', unauthorized))),
    'refused',
  ],
  ['Harbor has deleted a tag', afterToken(errors(404, 'NOT_FOUND')), 'deleted'],
  [
    'Harbor has lost a project or its database',
    afterToken(withApiHeader(withChallenge('', unauthorized))),
    'refused',
  ],
  ['Harbor blocks a vulnerable image', afterToken(harborBlock), 'blocked'],
  [
    'Distribution requires a password',
    withApiHeader(withChallenge('Basic realm="registry"', unauthorized)),
    'refused',
  ],
  ['Distribution gets a token without access', afterToken(lacksScope), 'refused'],
  ['zot has a private image', withChallenge('Basic realm="zot"', unauthorized), 'refused'],
  ['Quay has a private or deleted repository', afterToken(standardRefusal), 'refused'],
  ['GitLab has a private or deleted project', afterToken(lacksScope), 'refused'],
  [
    "GitLab has banned the node's address after failed logins",
    withTokens(text(403, 'Forbidden'), serves),
    'refused',
  ],
  [
    'Gitea has a private image',
    afterToken(withChallenge('Basic realm="Gitea Package API"', text(401, 'reqPackageAccess'))),
    'refused',
  ],
  [
    'Nexus has a private image',
    withChallenge('BASIC realm="Sonatype Nexus Repository Manager"', unauthorized),
    'refused',
  ],
  [
    'Docker Hub has a private or deleted repository, or refuses every image by mistake',
    afterToken(lacksScope),
    'refused',
  ],
  [
    "Docker Hub's token service limits the logins",
    withTokens(errors(429, 'TOOMANYREQUESTS'), serves),
    'limited',
  ],
  ['GHCR issues no token for a private image', withTokens(unauthorized, serves), 'refused'],
  [
    'ECR has any image',
    withApiHeader(
      withChallenge('Basic realm="https://ecr.test/",service="ecr"', text(401, 'Not Authorized')),
    ),
    'refused',
  ],
  ['ECR Public gets a second pull within a second', afterToken(errors(429, 'TOOMANYREQUESTS')), 'limited'],
  ['ACR has a private image', withTokens(unauthorized, standardRefusal), 'refused'],
  ["ACR's firewall excludes the node's address", errors(403, 'DENIED'), 'refused'],
  [
    'Artifact Registry has a private or deleted repository',
    withTokens(errors(403, 'DENIED'), serves),
    'refused',
  ],
  ['Artifactory has a private image', afterToken(standardRefusal), 'refused'],
  [
    "Artifactory's Xray blocks an image with the status of a refusal",
    afterToken(withApiHeader(errors(403, 'DENIED'))),
    'refused',
  ],
]

const tagName = { ...name, reference: name.tag }
const manifestRequests = (requests: readonly string[]) =>
  requests.filter((line) => line.includes('/manifests/')).map((line) => line.split(' ')[1])

describe('the common registries', { concurrency: true }, () => {
  for (const [situation, respond, verdict] of cases)
    it(`if ${situation}, the image counts as ${verdict}, and Starling attempts no login`, async (t) => {
      // Failed logins lock a user at Harbor, Artifactory and Docker Hub, and ban an address at GitLab.
      const logins: string[] = []
      const { client, check } = await setUp(t, [
        (response, request) => {
          const { method, url = '', headers } = request
          const isAnonymous =
            [undefined, 'Bearer t'].includes(headers.authorization) && !/account|user/.test(url)
          if (!isAnonymous || method === 'POST') logins.push(`${method} ${url}`)
          withRoot(respond)(response, request)
        },
      ])
      const { result: access, denial } = await client.probeImage(tagName, { held: [] })
      const tag = await check({})
      const flags = ['isDenied', 'isBlocked', 'limit'].filter((flag) => flag in tag)
      const registry = await client.checkOutage(tagName, 'patient')
      assert.deepEqual({ access, denial, tag: tag.state, flags, registry }, verdicts[verdict])
      assert.deepEqual(logins, [])
    })

  it('Harbor serves an index, and the download of its platform manifest finds the block', async (t) => {
    const platform = fakeDigest('platform')
    const { client } = await setUp(t, [
      afterToken((response, request) =>
        (request.url?.endsWith(platform) ? harborBlock : serves)(response, request),
      ),
    ])
    assert.equal((await client.probeImage(tagName, { held: [digest] })).result, 'given')
    const download = await client.probeImage({ ...name, reference: platform }, { held: [], downloads: true })
    assert.equal(download.denial, 'blocked')
  })

  it('Quay and Nexus, which count HEAD as a pull, get one request for the check of a tag', async (t) => {
    const { check, requests } = await setUp(t, [serves])
    assert.partialDeepStrictEqual(await check(), { state: 'served', digest })
    assert.deepEqual(manifestRequests(requests), ['HEAD'])
  })

  it('Distribution as a cache may download a manifest before it responds to HEAD', async (t) => {
    const slow: Respond = (...exchange) =>
      void elapse(3_500, "the cache's download").then(() => serves(...exchange))
    const { client, requests } = await setUp(t, [slow], { namespace: name.registry })
    assert.equal((await client.probeImage(tagName, { held: [] })).result, 'given')
    assert.deepEqual(manifestRequests(requests), ['HEAD'])
  })

  for (const [title, registry, methods] of [
    ['Harbor and zot, which count only GET as a download, get one', name.registry, ['HEAD', 'GET']],
    ['Docker Hub, whose quota counts only GET, gets none', 'docker.io', ['HEAD']],
  ] as const)
    it(`${title} in the daily check`, async (t) => {
      const manifest = sends(200, mediaTypes.ociManifest, '{}')
      const { client, requests } = await setUp(t, [
        (response, request) => (request.method === 'HEAD' ? serves : manifest)(response, request),
      ])
      const image = { ...name, registry, reference: digest }
      for (const options of [{}, { downloads: true }] as const)
        assert.equal((await client.probeImage(image, { held: [], ...options })).result, 'given')
      assert.deepEqual(manifestRequests(requests), methods)
    })
})
