import type { IncomingMessage } from 'node:http'
import type { EventView } from '../../base/core/activity-view.ts'
import { StarlingError } from '../../base/core/errors.ts'

/** Three times the server's keep-alive interval. */
const silenceMs = 45_000
const maxEventLength = 65_536

/**
 * Parses a stream of server-sent events.
 * @throws StarlingError OPS_UNAVAILABLE
 */
export async function* readEvents(incoming: IncomingMessage): AsyncGenerator<EventView> {
  const fail = (why: string) => new StarlingError('OPS_UNAVAILABLE', `the event stream ended: ${why}`)
  incoming.setTimeout(silenceMs, () => incoming.destroy(fail(`no data received for ${silenceMs / 1000} s`)))
  incoming.setEncoding('utf8')
  let rest = ''
  for await (const chunk of incoming as AsyncIterable<string>) {
    const parts = (rest + chunk).split('\n\n')
    rest = parts.pop() ?? ''
    if (rest.length > maxEventLength) throw fail('an event exceeds the size limit')
    for (const part of parts) {
      const data = part.split('\n').find((line) => line.startsWith('data: '))
      if (data !== undefined) yield JSON.parse(data.slice(6)) as EventView
    }
  }
}
