import { ratesFile } from '../../../lib/mirror/routing/rates/file.ts'
import { decodeRates } from '../../../lib/mirror/routing/rates/messages.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { holdsReleased, withFile } from '../../support/released-fixtures.ts'

/** The time at which the messages were encoded. */
const nowMs = 100_000

holdsReleased('routing', {
  ratesFile: {
    read: (bytes) => withFile('registry-rates', bytes, (dir) => ratesFile(dir, recordingLog()).load()),
  },
  ratesMessage: { read: (bytes) => decodeRates(bytes, nowMs) },
})
