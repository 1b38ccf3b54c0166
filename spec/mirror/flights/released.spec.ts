import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { type FlightKey, keyText } from '../../../lib/mirror/flights/planner/flight-key.ts'
import {
  decodeFlightMessage,
  encodeFlightMessage,
  type FlightMessage,
} from '../../../lib/mirror/flights/planner/messages.ts'
import { chooseStewards, contender } from '../../../lib/mirror/flights/planner/rendezvous.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'

/** The fixtures call a status `word`. That name is not on the wire. */
const renamed = (message: { type: string } | undefined, from: string, type: string) =>
  (message?.type === from ? { ...message, type } : message) as FlightMessage

holdsReleased('flights', {
  message: {
    read: (bytes: Uint8Array) => renamed(decodeFlightMessage(bytes), 'status', 'word'),
    write: (message: FlightMessage) => encodeFlightMessage(renamed(message, 'word', 'status')),
  },
  // Nodes of both versions must choose the same stewards.
  stewards: {
    write: ({ members, key }: { members: readonly PeerId[]; key: FlightKey }) =>
      chooseStewards(members.map(contender), keyText(key), 3).join(' '),
  },
})
