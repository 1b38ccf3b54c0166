/**
 * Sends malformed frames to one node at a steady rate for a fixed time, and prints the counts.
 * Usage: `node source.ts PLAN`, where PLAN is a `FloodPlan` as JSON.
 */
import { crowdRegistry, p2pKinds, tlsNoiseKinds } from './connections.ts'
import { datagramKinds } from './datagrams.ts'
import type { FloodPlan, FloodReport, FrameKind, Lane } from './plan.ts'
import { requestKinds } from './requests.ts'

const tickMs = 10
/** The sender catches up on at most this much backlog. */
const maxDebtSeconds = 1

const plan = JSON.parse(process.argv[2] ?? '') as FloodPlan
const datagrams = datagramKinds(plan)
const lanes: Readonly<Record<Lane, readonly FrameKind[]>> = {
  udp: datagrams.kinds,
  p2p: p2pKinds(plan),
  registry: [...tlsNoiseKinds(plan), ...requestKinds(plan)],
}
const sent: Record<Lane, number> = { udp: 0, p2p: 0, registry: 0 }
const due: Record<Lane, number> = { udp: 0, p2p: 0, registry: 0 }
const kinds: Record<string, number> = {}

function choose(from: readonly FrameKind[]): FrameKind {
  let at = Math.random() * from.reduce((sum, kind) => sum + kind.weight, 0)
  for (const kind of from) {
    at -= kind.weight
    if (at < 0) return kind
  }
  return from[0] as FrameKind
}

const startedMs = performance.now()
let lastMs = startedMs

function tick(): void {
  const nowMs = performance.now()
  const elapsed = (nowMs - lastMs) / 1000
  lastMs = nowMs
  for (const lane of Object.keys(lanes) as Lane[]) {
    const rate = plan.rates[lane]
    due[lane] = Math.min(due[lane] + rate * elapsed, rate * maxDebtSeconds)
    for (; due[lane] >= 1; due[lane] -= 1) {
      const kind = choose(lanes[lane])
      if (!kind.send()) continue
      sent[lane] += 1
      kinds[kind.name] = (kinds[kind.name] ?? 0) + 1
    }
  }
  if (nowMs - startedMs < plan.seconds * 1000) return
  const report: FloodReport = { seconds: (nowMs - startedMs) / 1000, sent, kinds }
  process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0))
}

crowdRegistry(plan)
setInterval(tick, tickMs)
