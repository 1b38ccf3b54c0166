import { decodeLoadMessage } from '../../../lib/mirror/activity/load.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'

holdsReleased('activity', { load: { read: decodeLoadMessage } })
