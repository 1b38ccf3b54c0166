import { decodeQuery, decodeReport, encodeQuery } from '../../../lib/mirror/access/messages.ts'
import { stateOf, timeMsOf } from '../../../lib/mirror/access/rules/latest-response.ts'
import { withdrawalsFile } from '../../../lib/mirror/access/withdrawals.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { holdsReleased, withFile } from '../../support/released-fixtures.ts'

holdsReleased('access', {
  query: { read: decodeQuery, write: encodeQuery },
  report: { read: decodeReport },
  registryResponses: {
    read: (bytes) =>
      withFile('registry-responses', bytes, async (dir) =>
        (await withdrawalsFile(dir, recordingLog()).load())?.map(({ value, ...entry }) => ({
          ...entry,
          state: stateOf(value),
          atMs: timeMsOf(value),
        })),
      ),
  },
})
