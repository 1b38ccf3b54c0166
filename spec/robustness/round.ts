import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { silenceTiming } from '../../lib/adapters/upstream/endpoint-state.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { seededRng } from '../sim/random.ts'
import { elapse } from '../support/elapse.ts'
import { type RealisticImage, realisticImage } from '../support/realistic-image.ts'
import { faults } from './faults.ts'
import { prepareHistory } from './history.ts'
import { watchLayer } from './layer-progress.ts'
import { isUnavoidableFailure, noticeMs } from './link-outage.ts'
import type { RoundPlan } from './plan.ts'
import {
  headStartMs,
  type Pull,
  removeImage,
  startPull,
  waitAnnounced,
  waitAvailableOffline,
} from './pull.ts'
import { type Comparison, hangMs, type Quarantine } from './pull-limits.ts'
import { unavoidableCopies } from './registry-limit.ts'
import { linkRate, type Machine, type MirrorNode, type Testbed } from './testbed.ts'
import { slowUplinkMbit } from './uplink.ts'
import { prepareWorkload } from './workload.ts'

export interface RoundResult {
  readonly plan: RoundPlan
  readonly image: RealisticImage
  readonly victim: string
  /** The fault was planned for the transfer of the largest layer, but took effect after it. */
  readonly missed: boolean
  readonly comparisons: readonly Comparison[]
  /** The bytes that the mirror nodes received from the registry after the holders had the image. */
  readonly registryBytes: number
  /** The quarantines at the end of the round. They have been released since. */
  readonly quarantines: readonly Quarantine[]
  /** ISO 8601 timestamps, for comparison with the nodes' logs. */
  readonly times: { readonly started: string; readonly injected: string; readonly repaired: string }
}

/** The state that the steps of one round share. */
interface Round {
  readonly testbed: Testbed
  readonly plan: RoundPlan
  readonly image: RealisticImage
  readonly reference: string
  readonly holders: readonly MirrorNode[]
  readonly pullers: readonly MirrorNode[]
  readonly pulls: Map<Machine, Pull>
}

/** ISO 8601 timestamps: before and after the injection of a fault, and before its repair. */
type FaultTimes = Readonly<Record<'injected' | 'active' | 'repaired', string>>

const now = () => new Date().toISOString()

function startPulls({ pulls, reference, image }: Round, machines: readonly Machine[]): void {
  for (const machine of machines) pulls.set(machine, startPull(machine, reference, image.host.config.digest))
}

const resultOf = ({ pulls }: Round, machine: Machine) =>
  pulls.get(machine)?.result ?? assert.fail(`${machine.name} has not started a pull`)

/**
 * Pulls a new image on all nodes while one fault is active. The testbed is healthy again afterwards, and no longer has that image.
 * @param attempt counted from 0. Each further attempt doubles the image, so that its transfer is easier to hit.
 */
export async function runRound(testbed: Testbed, plan: RoundPlan, attempt: number): Promise<RoundResult> {
  const name = attempt === 0 ? `${plan.round}` : `${plan.round}-${attempt}`
  await prepareHistory(testbed, plan.history, `${plan.seed}-${name}`)
  const startWorkload = await prepareWorkload(testbed, plan, `${plan.seed}-${name}`)
  const image = await realisticImage({
    seed: `${plan.seed}/${name}`,
    sizeBytes: plan.sizeBytes * 2 ** attempt,
  })
  const reference = await testbed.push(`team/round-${name}`, image)
  const nodes = plan.order.flatMap((index) => testbed.nodes[index] ?? [])
  const [holders, pullers] = [nodes.slice(0, plan.holderCount), nodes.slice(plan.holderCount)]
  const round: Round = { testbed, plan, image, reference, holders, pullers, pulls: new Map() }
  const started = now()

  startPulls(round, holders)
  const holderPulls = await Promise.all(holders.map((holder) => resultOf(round, holder)))
  const names = holderPulls.filter(({ error }) => error === undefined).map(({ machine }) => machine)
  await waitAnnounced(pullers, reference, names)
  if (plan.uplink === 'outage') await waitAvailableOffline(pullers, reference)

  await startWorkload?.()
  const bytesBefore = await testbed.uplink.receivedBytes()
  const { victim, missed, comparisons, injected, repaired } = await pullAndCompare(round)
  const registryBytes = (await testbed.uplink.receivedBytes()) - bytesBefore
  await reset(round)
  const quarantines = await releaseQuarantines(testbed)
  const times = { started, injected, repaired }
  return { plan, image, victim: victim.name, missed, comparisons, registryBytes, quarantines, times }
}

/** The uplink keeps its planned state until every pull has ended, including a retry. */
async function pullAndCompare(round: Round) {
  await using repair = new AsyncDisposableStack()
  await impairUplink(round, repair)
  const { victim, missed, ...times } = await pullDuringFault(round)
  const control = await referenceTime(round)
  const comparisons: Comparison[] = []
  for (const node of [...round.holders, ...round.pullers].filter((node) => node !== victim))
    comparisons.push({ pull: await resultOf(round, node), control })
  comparisons.push(await compareVictim(round, victim, control, times))
  return { victim, missed, comparisons, ...times }
}

/**
 * The controls still reach the registry in an outage, so they provide the reference time. With a slow uplink, each has a
 * link of that rate to itself, so that they take no bandwidth from the nodes.
 */
async function impairUplink({ testbed, plan }: Round, repair: AsyncDisposableStack): Promise<void> {
  const { uplink, network, control, faultyControl } = testbed
  if (faults[plan.fault].dropsPackets) {
    // After a total loss, BBR can pace the registry's next segment 30 s later, long after the fault has been repaired.
    repair.defer(() => network.setHostCongestionControl())
    await network.setHostCongestionControl('reno')
  }
  if (plan.uplink === 'outage') await uplink.block(plan.outage, repair)
  if (plan.uplink !== 'slow-uplink') return
  await uplink.throttle(repair)
  for (const { index } of [control, faultyControl]) {
    repair.defer(() => network.setRate(index, linkRate))
    await network.setRate(index, `${slowUplinkMbit}mbit`)
  }
}

/** The control's pull. On a slow uplink, a second copy that the fault makes unavoidable adds its transfer time. */
async function referenceTime(round: Round): Promise<Comparison['control']> {
  const { testbed, plan, image } = round
  const control = await resultOf(round, testbed.control)
  assert.equal(control.error, undefined, 'the control failed, so the testbed is broken')
  // The control still reaches the registry, whereas each node's first pull must wait until it is silent.
  if (plan.uplink === 'outage' && plan.outage === 'drop')
    return {
      machine: 'control plus the wait for silence',
      durationMs: control.durationMs + silenceTiming.silentAfterMs,
    }
  if (plan.uplink !== 'slow-uplink' || unavoidableCopies(plan) < 2) return control
  const copyMs = image.pulledBytes / (slowUplinkMbit * 125)
  return { machine: 'control plus a second copy', durationMs: control.durationMs + copyMs }
}

async function pullDuringFault(round: Round) {
  const { testbed, plan, pullers, reference } = round
  const { role, timing } = plan
  const fault = faults[plan.fault]
  const layer = round.image.largestLayer
  const effect = fault.ownPull?.[role]
  const faultyControls = effect === 'impaired' ? [testbed.faultyControl] : []
  const startAll = () =>
    startPulls(
      round,
      [...pullers, testbed.control, ...faultyControls].filter((one) => !round.pulls.has(one)),
    )
  const planned = (role === 'holder' ? round.holders[0] : pullers[0]) ?? assert.fail('no node has the role')

  if (timing !== 'before') startAll()
  const victim = timing === 'before' ? planned : ((await waitForVictim(round)) ?? planned)
  const isTransferring = () =>
    (role === 'holder' ? pullers : [victim]).some((node) => watchLayer(node, layer)() < layer.size)
  const wasTransferring = isTransferring()
  const injected = now()
  const minDuration = elapse(plan.minFaultMs, 'the shortest fault', { ref: false })
  await using repair = new AsyncDisposableStack()
  const target = { role, victim, machines: [victim, ...faultyControls], pull: round.pulls.get(victim) }
  await fault.inject(
    {
      ...target,
      reference,
      layer,
      network: testbed.network,
      uplink: testbed.uplink,
      rng: seededRng(plan.faultSeed),
    },
    repair,
  )
  const active = now()
  const missed = timing === 'during' && !(fault.isImmediate ? wasTransferring : isTransferring())
  if (role === 'first') {
    startPulls(round, target.machines)
    await elapse(headStartMs, "the first pull's head start")
  }
  if (timing === 'before') startAll()

  // The fault outlasts the tolerance if necessary, so that its repair cannot rescue a stalled pull.
  const unaffected = pullers.filter((node) => node !== victim || effect === undefined)
  await resultOf(round, testbed.control)
  await Promise.race([
    Promise.all(unaffected.map((node) => resultOf(round, node))),
    elapse(hangMs, 'the longest fault', { ref: false }),
  ])
  await Promise.race([resultOf(round, victim), minDuration])
  return { victim, missed, injected, active, repaired: now() }
}

/** Waits until the largest layer is in mid-transfer. Returns undefined if all pulls end first. */
async function waitForVictim({
  plan,
  image,
  holders,
  pullers,
  pulls,
}: Round): Promise<MirrorNode | undefined> {
  const watches = pullers.map((node) => ({ node, storedBytes: watchLayer(node, image.largestLayer) }))
  // Without a holder, the node that is furthest ahead is the leader.
  const rank = plan.role === 'puller' && holders.length === 0 ? 1 : 0
  while (pullers.some((node) => pulls.get(node)?.finished === false)) {
    const receiver = watches
      .map(({ node, storedBytes }) => ({ node, bytes: storedBytes() }))
      .filter(({ bytes }) => bytes > 0)
      .sort((a, b) => b.bytes - a.bytes)[rank]
    if (receiver !== undefined) return plan.role === 'holder' ? holders[0] : receiver.node
    await elapse(20, 'the sampling interval')
  }
  return undefined
}

/** Applies the exceptions that `OwnPullEffect` describes. */
async function compareVictim(
  round: Round,
  victim: MirrorNode,
  control: Comparison['control'],
  times: FaultTimes,
): Promise<Comparison> {
  const { testbed, plan } = round
  const faultMs = Date.parse(times.repaired) - Date.parse(times.injected)
  const effect = faults[plan.fault].ownPull?.[plan.role]
  const pull = await resultOf(round, victim)
  if (effect === undefined) return { pull, control }
  if (effect === 'aborted' || (await failedWithLink(round, victim, times.active))) {
    startPulls(round, [victim])
    return { pull: await resultOf(round, victim), control, isRetry: true }
  }
  const pauseMs = faults[plan.fault].dropsPackets ? 2 * faultMs : faultMs
  const delayed = { machine: `${control.machine} plus the fault`, durationMs: control.durationMs + pauseMs }
  if (effect === 'suspended') return { pull, control: delayed }
  // The faulty control may have finished its download just before the fault began. If it failed, it has no time.
  const faulty = await resultOf(round, testbed.faultyControl)
  const isSlower = faulty.error === undefined && faulty.durationMs > delayed.durationMs
  return { pull, control: isSlower ? faulty : delayed }
}

async function failedWithLink(round: Round, victim: MirrorNode, outageStart: string): Promise<boolean> {
  const { error, code } = await resultOf(round, victim)
  if (round.plan.fault !== 'link-down' || error === undefined) return false
  // The marker of `requestLog` passes only one of the workers.
  await elapse(noticeMs, "the delay of the other workers' log lines")
  return isUnavoidableFailure({ error, code, outageStart, logs: await victim.starling.requestLog() })
}

async function reset({ testbed, plan, pulls, reference, image }: Round): Promise<void> {
  await Promise.all(pulls.keys().map((machine) => removeImage(machine, reference)))
  for (const digest of image.blobs.keys()) await rm(testbed.upstream.blobFile(digest))
  await testbed.cluster.waitWhole([...plan.order], 60_000)
  for (const { starling, containerd } of testbed.nodes) {
    await starling.waitReady()
    if (faults[plan.fault].ownPull?.[plan.role] !== 'aborted' && plan.fault !== 'link-down') continue
    // The lease of an aborted pull can keep its content for a day, which would fill the disk in a long run.
    await containerd.releaseLeases()
  }
}

/** A quarantine lasts an hour, and would keep later rounds from using that peer. Returns those that it released. */
async function releaseQuarantines({ nodes }: Testbed): Promise<Quarantine[]> {
  const released: Quarantine[] = []
  for (const { name: by, starling } of nodes) {
    const { quarantine } = await starling.ops<StatusView>('status')
    for (const { name, digest } of quarantine?.peers ?? []) {
      released.push({ by, name, digest })
      const { code, stderr } = await starling.cli('peers', 'release', name)
      assert.equal(code, 0, stderr)
    }
  }
  return released
}
