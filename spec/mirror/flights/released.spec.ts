import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { unbundle } from '../../../lib/mirror/flights/bundle.ts'
import { type FlightKey, keyText } from '../../../lib/mirror/flights/planner/flight-key.ts'
import { decodeFlightMessage, encodeFlightMessage } from '../../../lib/mirror/flights/planner/messages.ts'
import { chooseStewards, contender } from '../../../lib/mirror/flights/planner/rendezvous.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'

holdsReleased('flights', {
  message: { read: decodeFlightMessage, write: encodeFlightMessage },
  bundle: { read: (bytes) => [encodeFlightMessage(decodeFlightMessage(bytes)!), ...unbundle(bytes)] },
  // Nodes of both versions must choose the same stewards.
  stewards: {
    write: ({ members, key }: { members: readonly PeerId[]; key: FlightKey }) =>
      chooseStewards(members.map(contender), keyText(key), 3).join(' '),
  },
})
