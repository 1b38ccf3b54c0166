import type { MemberState } from '../../../lib/base/core/peer.ts'
import {
  decodeRecords,
  decodeRegistries,
  decodeRequest,
  decodeUpdates,
  encodeRecords,
  encodeRegistries,
  encodeRequest,
  encodeUpdates,
  type RecordWithProof,
} from '../../../lib/cluster/membership/machine/exchange.ts'
import { decodeMessage, encodeMessage } from '../../../lib/cluster/membership/machine/messages.ts'
import { hashRegistries, readRecord, signRecord } from '../../../lib/cluster/membership/machine/record.ts'
import { decodeSnapshot, encodeSnapshot } from '../../../lib/cluster/membership/machine/snapshot.ts'
import { memberStates } from '../../../lib/cluster/membership/machine/states.ts'
import { type Format, holdsReleased } from '../../support/released-fixtures.ts'
import { makeIdentity } from '../catalog/replica/support.ts'

const signers = [makeIdentity('alpha'), makeIdentity('beta')]

holdsReleased('membership', {
  message: { read: decodeMessage, write: encodeMessage },
  request: { read: decodeRequest, write: encodeRequest },
  updates: {
    read: (bytes) => decodeUpdates(bytes),
    write: (updates: Parameters<typeof encodeUpdates>[0]) => Buffer.concat([...encodeUpdates(updates)]),
  },
  records: {
    read: decodeRecords,
    write: (records: readonly RecordWithProof[]) => Buffer.concat([...encodeRecords(records)]),
  },
  registries: { read: decodeRegistries, write: encodeRegistries },
  record: {
    read: (bytes) => readRecord(bytes).record,
    write(record) {
      const signer = signers.find(({ peerId }) => peerId === record.peerId)
      return signRecord(record, signer!.privateKey).bytes
    },
  } satisfies Format<Parameters<typeof signRecord>[0]>,
  members: { read: decodeSnapshot, write: encodeSnapshot },
  registriesHash: { write: hashRegistries },
  state: {
    read: ([code]) => memberStates[code! - 1],
    write: (state: MemberState) => Uint8Array.of(1 + memberStates.indexOf(state)),
  },
})
