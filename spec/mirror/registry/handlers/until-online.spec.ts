import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, candidateOf, digestOf, fetchFrom, SpecControl, startPlane } from '../harness.ts'

/** Reports an outage for the first three queries. */
class OfflineControl extends SpecControl {
  queries = 0

  override async isOffline(): Promise<boolean> {
    return ++this.queries <= 3
  }
}

for (const holders of ['no holder', 'an unreachable holder']) {
  test(`the 404 for a blob with ${holders} waits until the link is back`, async () => {
    const [node = assert.fail()] = (await makeTestCluster({ nodes: [{ name: 'node' }] })).values()
    const control = new OfflineControl()
    if (holders !== 'no holder') control.candidates = [candidateOf(node, { host: '127.0.11.9', port: 1 })]
    await using plane = await startPlane(node, { control })
    const { status } = await fetchFrom(plane.endpoint, node, blobPath(digestOf(Buffer.from('layer'))))
    assert.deepEqual([status, control.queries], [404, 4])
  })
}
