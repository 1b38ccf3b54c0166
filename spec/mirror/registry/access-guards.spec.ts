import assert from 'node:assert/strict'
import { it } from 'node:test'
import { unfinishedParameter } from '../../../lib/base/core/candidate.ts'
import { secondEntryHeader, secondEntryPath } from '../../../lib/base/core/mirror-header.ts'
import { hopHeader, parseRequest } from '../../../lib/mirror/registry/http/request.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { blobPath } from './harness.ts'

const asPeer = { [hopHeader]: '1' }

function parsed(url: string, headers: Record<string, string>, isAnonymous = false) {
  const result = parseRequest('GET', url, headers, isAnonymous)
  return 'value' in result ? result.value : assert.fail(result.failure.message)
}

it("only a local client with a certificate counts as containerd's entry, which opens images in an outage", () => {
  for (const [entry, root, headers] of [
    ['first', '/v2', { [secondEntryHeader]: '1' }],
    ['second', secondEntryPath, {}],
  ] as const) {
    const url = `${root}/app/manifests/1`
    const requests = [
      parsed(url, headers),
      parsed(url, headers, true),
      parsed(url, { ...headers, ...asPeer }),
    ]
    assert.deepEqual(
      requests.map((request) => request.entry),
      [entry, undefined, undefined],
    )
  }
})

it('only a peer with a certificate can request an unfinished download', () => {
  const plain = blobPath(fakeDigest('layer'))
  const url = `${plain}&${unfinishedParameter}=1`
  const requests = [parsed(url, asPeer), parsed(url, asPeer, true), parsed(url, {}), parsed(plain, asPeer)]
  assert.deepEqual(
    requests.map((request) => request.isUnfinished),
    [true, undefined, undefined, undefined],
  )
})
