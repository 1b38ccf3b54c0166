import type { ClientRequest, IncomingMessage } from 'node:http'
import { finished } from 'node:stream/promises'
import { describeError, systemErrorCode } from '../core/errors.ts'
import type { RegistryMeasurement, RegistryProbe } from '../core/lookup.ts'
import type { Clock } from '../core/ports.ts'
import { httpRequest } from '../system/http-request.ts'
import { type AskedHost, requestAnonymously } from './anonymous-request.ts'
import { proxyFor } from './proxy-for.ts'
import { agentFor, isTlsRefusal } from './upstream-probe.ts'

const timeoutMs = 10_000
const firstRangeBytes = 8 * 2 ** 10
/** Traffic shapers let a burst pass at any rate, so a rate counts only for a range after at least this many bytes. */
const burstBytes = 256 * 2 ** 10
const maxRangeBytes = 4 * 2 ** 20
const maxRequests = 16
/** Scheduling delays on a busy node dominate a measurement that is shorter than this. */
const noiseMs = 150
/** A doubled range that raises the rate by less than this is limited by bandwidth, not by the round trip. */
const minGain = 1.4

/** Downloads a range of this length from the start of the blob, and returns the time that it took in milliseconds. */
export type TimeRange = (lengthBytes: number) => Promise<number>

/**
 * Finds out whether a source sustains a rate, with as few bytes as possible: ranges double only while the rate is sufficient or
 * still rising. A slow link that other downloads share therefore carries just a few small ranges.
 * @param margin how many times faster than the current source the requested rate is, at least
 */
export async function sampleRate(
  { sizeBytes = firstRangeBytes, bytesPerSecond: required, budgetBytes, isSuspicious }: RegistryProbe,
  margin: number,
  timeRange: TimeRange,
): Promise<Pick<RegistryMeasurement, 'bytesPerSecond' | 'isSustained'>> {
  let [lengthBytes, totalBytes, best, plateaus] = [Math.min(firstRangeBytes, sizeBytes), 0, 0, 0]
  for (let count = 1, totalMs = 0; ; count++) {
    const durationMs = Math.max(0.1, await timeRange(lengthBytes))
    const rate = (lengthBytes * 1000) / durationMs
    const isLast = count === maxRequests
    if (rate >= required && (totalBytes >= burstBytes || isLast))
      return { bytesPerSecond: rate, isSustained: true }
    totalBytes += lengthBytes
    totalMs += durationMs
    const isNoise = isSuspicious === true && totalMs < noiseMs && totalBytes < burstBytes
    // One plateau can be a pause of this process.
    plateaus = isNoise || rate >= required || rate >= minGain * best ? 0 : plateaus + 1
    best = rate >= required ? best : Math.max(best, rate)
    const isOverBudget =
      totalBytes + 2 * lengthBytes > budgetBytes && best * margin < required && rate < required
    if (isLast || plateaus === 2 || (isOverBudget && count > 1 && !isNoise))
      return { bytesPerSecond: best, isSustained: false }
    if (plateaus === 0) lengthBytes = Math.min(2 * lengthBytes, maxRangeBytes, sizeBytes)
  }
}

/**
 * Measures the first host that serves a blob without credentials. The data is discarded and no secret is sent, so the
 * certificate is not verified. Never rejects.
 */
export async function measureRegistry(
  hosts: readonly AskedHost[],
  probe: RegistryProbe,
  { clock, margin }: { readonly clock: Clock; readonly margin: number },
): Promise<RegistryMeasurement> {
  const signal = AbortSignal.timeout(timeoutMs)
  const unmeasured = { bytesPerSecond: 0, isSustained: false, durationMs: 0 }
  let access: RegistryMeasurement['access'] = 'absent'
  let problem = 'containerd has no upstream host'
  for (const host of hosts) {
    try {
      let url = new URL(host.url)
      const request = {
        repository: probe.repository,
        method: 'GET',
        path: `blobs/${probe.digest}`,
        signal,
      } as const
      const onRequest = (target: URL) => {
        url = target
      }
      const first = await requestAnonymously(
        { ...host, skipVerify: true },
        { ...request, headers: { ...rangeOf(1), connection: 'keep-alive' }, onRequest },
      )
      first.destroy()
      // A host that ignores ranges cannot be measured cheaply either. After a redirect, 200 and 403 come from a filtering proxy.
      const denials = url.origin === new URL(host.url).origin ? [200, 401, 403] : [401]
      if (denials.includes(first.statusCode ?? 0)) access = 'denied'
      problem = `status ${first.statusCode}`
      if (first.statusCode !== 206) continue
      if (probe.bytesPerSecond === 0) return { access: 'serves', ...unmeasured }
      using ranges = await openRanges(url, first, clock, signal)
      const startedMs = clock.monotonicMs()
      const rate = await sampleRate(probe, margin, ranges.time).catch(() => unmeasured)
      return { ...rate, access: 'serves', durationMs: clock.monotonicMs() - startedMs }
    } catch (error) {
      problem = describeError(error)
      if (isTlsRefusal(systemErrorCode(error))) access = 'denied'
    }
  }
  return { access, ...unmeasured, ...(access === 'absent' && { problem }) }
}

const rangeOf = (lengthBytes: number) => ({ range: `bytes=0-${lengthBytes - 1}` })

/** Repeats the request that produced `first`, after its redirects and with its token, on one open connection. */
async function openRanges(url: URL, first: IncomingMessage, clock: Clock, signal: AbortSignal) {
  const headers = (first as IncomingMessage & { req: ClientRequest }).req.getHeaders()
  const agent = await agentFor(url, proxyFor(url, process.env), { keepAlive: true })
  const time: TimeRange = async (lengthBytes) => {
    const startedMs = clock.monotonicMs()
    const { authorization, 'user-agent': userAgent } = headers
    const all = { ...(authorization && { authorization }), 'user-agent': userAgent, ...rangeOf(lengthBytes) }
    const response = await httpRequest(url, { agent, headers: all, signal, rejectUnauthorized: false })
    if (response.statusCode !== 206 || Number(response.headers['content-length']) !== lengthBytes)
      response.destroy(new RangeError('the registry did not return the range'))
    await finished(response.resume())
    return clock.monotonicMs() - startedMs
  }
  // The handshake must not count.
  await time(1).catch(() => {})
  return { time, [Symbol.dispose]: () => agent.destroy() }
}
