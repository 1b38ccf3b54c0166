import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { StatusView } from '../../lib/core/ops-view.ts'
import { waitHolders } from '../integration/containerd-lab.ts'
import { seededRng } from '../sim/random.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { type RealisticImage, realisticImage } from '../support/realistic-image.ts'
import { faults } from './faults.ts'
import { watchLayer } from './layer-progress.ts'
import type { RoundPlan } from './plan.ts'
import { type Pull, removeImage, startPull } from './pull.ts'
import type { Machine, MirrorNode, Testbed } from './testbed.ts'
import { type Comparison, toleranceMs } from './verdict.ts'

export interface RoundResult {
  readonly plan: RoundPlan
  readonly image: RealisticImage
  readonly victim: string
  /** False if the pulls ended before any node was seen in the planned role. */
  readonly hit: boolean
  readonly comparisons: readonly Comparison[]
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

/** Requests are logged in batches, so a log line can be this much later than its response. */
const noticeMs = 250

const now = () => new Date().toISOString()
const sleep = (durationMs: number) => delay(durationMs, undefined, { ref: false })

function startPulls({ pulls, reference, image }: Round, machines: readonly Machine[]): void {
  for (const machine of machines) pulls.set(machine, startPull(machine, reference, image.host.config.digest))
}

const resultOf = ({ pulls }: Round, machine: Machine) =>
  pulls.get(machine)?.result ?? assert.fail(`${machine.name} has not started a pull`)

/** Pulls a new image on all nodes while one fault is active. The testbed is healthy and empty again afterwards. */
export async function runRound(testbed: Testbed, plan: RoundPlan): Promise<RoundResult> {
  const image = await realisticImage({ seed: `${plan.seed}/${plan.round}`, sizeBytes: plan.sizeBytes })
  const reference = await testbed.push(`team/round-${plan.round}`, image)
  const nodes = plan.order.flatMap((index) => testbed.nodes[index] ?? [])
  const [holders, pullers] = [nodes.slice(0, plan.holderCount), nodes.slice(plan.holderCount)]
  const round: Round = { testbed, plan, image, reference, holders, pullers, pulls: new Map() }
  const started = now()

  startPulls(round, holders)
  const holderPulls = await Promise.all(holders.map((holder) => resultOf(round, holder)))
  const names = holderPulls.filter(({ error }) => error === undefined).map(({ machine }) => machine)
  for (const { starling } of pullers) await waitHolders(starling, reference, names)

  const { victim, hit, injected, active, repaired } = await pullDuringFault(round)
  const control = await resultOf(round, testbed.control)
  assert.equal(control.error, undefined, 'the control failed, so the testbed is broken')
  const comparisons: Comparison[] = []
  for (const node of nodes.filter((node) => node !== victim))
    comparisons.push({ pull: await resultOf(round, node), control })
  comparisons.push(await compareVictim(round, victim, { injected, active, repaired }))
  await reset(round)
  return { plan, image, victim: victim.name, hit, comparisons, times: { started, injected, repaired } }
}

async function pullDuringFault(round: Round) {
  const { testbed, plan, pullers, reference } = round
  const { role, timing } = plan
  const fault = faults[plan.fault]
  const effect = fault.ownPull?.[role]
  const faultyControls = effect === 'impaired' ? [testbed.faultyControl] : []
  const startAll = () => startPulls(round, [...pullers, testbed.control, ...faultyControls])
  const planned = (role === 'holder' ? round.holders[0] : pullers[0]) ?? assert.fail('no node has the role')

  if (timing === 'during') startAll()
  const observed = timing === 'during' ? await waitForVictim(round) : planned
  const victim = observed ?? planned
  const injected = now()
  const minDuration = sleep(plan.minFaultMs)
  await using repair = new AsyncDisposableStack()
  const target = { role, victim, machines: [victim, ...faultyControls], pull: round.pulls.get(victim) }
  const content = { reference, layer: round.image.largestLayer }
  await fault.inject(
    { ...target, ...content, network: testbed.network, rng: seededRng(plan.faultSeed) },
    repair,
  )
  const active = now()
  if (timing === 'before') startAll()

  // The fault outlasts the tolerance if necessary, so that its repair cannot rescue a stalled pull.
  const unaffected = pullers.filter((node) => node !== victim || effect === undefined)
  await resultOf(round, testbed.control)
  await Promise.race([Promise.all(unaffected.map((node) => resultOf(round, node))), sleep(3 * toleranceMs)])
  await Promise.race([resultOf(round, victim), minDuration])
  return { victim, hit: observed !== undefined, injected, active, repaired: now() }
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
    await delay(20)
  }
  return undefined
}

/** Applies the exceptions that `OwnPullEffect` describes. */
async function compareVictim(round: Round, victim: MirrorNode, times: FaultTimes): Promise<Comparison> {
  const { testbed, plan } = round
  const faultMs = Date.parse(times.repaired) - Date.parse(times.injected)
  const effect = faults[plan.fault].ownPull?.[plan.role]
  const pull = await resultOf(round, victim)
  const control = await resultOf(round, testbed.control)
  if (effect === undefined) return { pull, control }
  const couldNotConnect =
    plan.fault === 'link-down' && pull.error !== undefined && !(await freedSlotSince(victim, times.active))
  if (effect === 'aborted' || couldNotConnect) {
    await waitForCri(victim)
    startPulls(round, [victim])
    return { pull: await resultOf(round, victim), control, isRetry: true }
  }
  // TCP doubles its retransmission timeout, so a direct download can resume up to twice the outage after it began.
  const pauseMs = plan.fault === 'link-down' ? 2 * faultMs : faultMs
  const delayed = { machine: 'control plus the fault', durationMs: control.durationMs + pauseMs }
  if (effect === 'suspended') return { pull, control: delayed }
  // The faulty control may have finished its download just before the fault began.
  const faulty = await resultOf(round, testbed.faultyControl)
  return {
    pull,
    control: faulty.error !== undefined || faulty.durationMs > delayed.durationMs ? faulty : delayed,
  }
}

/**
 * A pull fails, with or without a mirror, if containerd opens a connection to the registry while the link is down. The
 * mirror is responsible if it sent containerd there, or freed a download slot, between the start of the outage and the
 * failure. That includes the time after the repair.
 */
async function freedSlotSince({ starling }: MirrorNode, outageStart: string): Promise<boolean> {
  await delay(noticeMs)
  const noticed = new Date(Date.parse(outageStart) + noticeMs).toISOString()
  return starling
    .logs()
    .filter(({ msg, fromPeer, time }) => msg === 'request' && fromPeer === false && time > noticed)
    .some(
      ({ status, reason }) => status === 404 || /^requeued|no peer can serve the rest/.test(String(reason)),
    )
}

function waitForCri({ name, containerd }: Machine): Promise<unknown> {
  const listImages = async () => {
    using cri = openCri(containerd.socket)
    return await cri.images()
  }
  return eventually(listImages, { what: `the CRI service of ${name}` })
}

async function reset({ testbed, plan, pulls, reference, image }: Round): Promise<void> {
  await Promise.all(
    pulls.keys().map((machine) => waitForCri(machine).then(() => removeImage(machine, reference))),
  )
  for (const digest of image.blobs.keys()) await rm(testbed.upstream.blobFile(digest))
  await testbed.cluster.waitWhole([...plan.order], 60_000)
  for (const { starling, containerd } of testbed.nodes) {
    await starling.waitReady()
    // A quarantine lasts an hour, and would keep later rounds from using that peer.
    const { quarantine } = await starling.ops<StatusView>('status')
    for (const { name } of quarantine?.peers ?? []) await starling.cli('peers', 'release', name)
    if (faults[plan.fault].ownPull?.[plan.role] !== 'aborted' && plan.fault !== 'link-down') continue
    // The lease of an aborted pull can keep its content for a day, which would fill the disk in a long run.
    const leases = (await containerd.ctr('leases', 'ls', '-q')).split('\n').filter((id) => id !== '')
    if (leases.length > 0) await containerd.ctr('leases', 'rm', ...leases)
  }
}
