import { decodeQuery, decodeReport, encodeQuery } from '../../../lib/mirror/access/messages.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'

holdsReleased('access', {
  query: { read: decodeQuery, write: encodeQuery },
  report: { read: decodeReport, ignored: ['importProof'] },
})
