import { rpcProtocols } from '../../../lib/base/core/messaging.ts'
import { topicOf } from '../../../lib/cluster/network/bus.ts'
import { encodeEnd, encodeFrame, FrameDecoder } from '../../../lib/cluster/network/frames.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'

holdsReleased('network', {
  frame: {
    read: (bytes) => new FrameDecoder({ maxFrameSizeBytes: 1024 }).push(bytes)[0],
    write: encodeFrame,
  },
  end: { write: encodeEnd },
  topic: { write: topicOf },
  protocol: { write: (name: keyof typeof rpcProtocols) => rpcProtocols[name] },
})
