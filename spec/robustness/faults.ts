import { open, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse, stringify } from 'yaml'
import type { Rng } from '../../lib/base/core/ports.ts'
import { shuffled } from '../../lib/base/core/shuffled.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import type { Descriptor } from '../support/oci-image.ts'
import { fillDisk } from './disk.ts'
import { blobPath } from './layer-progress.ts'
import { type Pull, removeImage } from './pull.ts'
import { slowDownDisk } from './slow-disk.ts'
import { linkRate, type Machine, type MirrorNode, workerCount } from './testbed.ts'
import type { Uplink } from './uplink.ts'

/**
 * The victim of a fault. A `holder` already has the image. A `leader` downloads the largest layer of a new image from
 * the registry for the other nodes. A `puller` receives that layer from a holder or a leader. A `first`
 * node already has the fault when it starts to pull a new image, shortly before the other nodes.
 */
export const defaultRoles = ['holder', 'leader', 'puller'] as const
export const roles = [...defaultRoles, 'first'] as const
export type Role = (typeof roles)[number]

export interface FaultContext {
  readonly network: CuttableNetwork
  readonly uplink: Uplink
  readonly role: Role
  readonly victim: MirrorNode
  /** The victim, and the faulty control if it takes part in this round. */
  readonly machines: readonly Machine[]
  /** The victim's own pull, if it has started one. */
  readonly pull: Pull | undefined
  readonly reference: string
  readonly layer: Descriptor
  readonly rng: Rng
}

/**
 * The unavoidable effect of a fault on the victim's own pull. Apart from `isUnavoidableFailure` in link-outage.ts,
 * these are the suite's only exceptions.
 *
 * - `impaired`: the fault affects the machine, so the pull is compared with a control that suffers the same fault.
 * - `suspended`: containerd has no timeout for a response body, so the pull waits until its frozen mirror resumes.
 * - `aborted`: the fault also ends a pull without the mirror, so the first retry is checked instead.
 */
export type OwnPullEffect = 'impaired' | 'suspended' | 'aborted'

/**
 * The capability that a victim loses. It determines how much data must come from the registry (registry-limit.ts).
 *
 * - `serving`: the victim no longer delivers correct data at a useful rate, but can still receive data from peers.
 * - `peers`: the victim can neither serve its peers nor pull from them.
 */
export type Loss = 'serving' | 'peers'

export interface Fault {
  /** Default: `defaultRoles`. */
  readonly roles?: readonly Role[]
  readonly ownPull?: Partial<Record<Role, OwnPullEffect>>
  /** A role without an entry loses nothing. */
  readonly loss: Partial<Record<Role, Loss>>
  /** The victim serves a damaged layer, so its peers may quarantine it. */
  readonly corrupts?: true
  /** The fault takes effect when `inject` is called. By default, it takes effect when `inject` resolves. */
  readonly isImmediate?: true
  /** TCP doubles its retransmission timeout, so a download can resume up to twice the fault's duration after it began. */
  readonly dropsPackets?: true
  /** The victim slows a transfer without failing, so a node may measure the registry with a trial. */
  readonly slowsTransfers?: true
  /** A smaller image would arrive in time even at the rate of the fault. */
  readonly imageMib?: number
  /** Injects the fault and registers its repair. */
  inject(context: FaultContext, repair: AsyncDisposableStack): Promise<void> | void
}

const whilePulling = (effect: OwnPullEffect) => ({ leader: effect, puller: effect, first: effect })
const inEveryRole = (loss: Loss) => ({ holder: loss, leader: loss, puller: loss, first: loss })

/** One change for each way in which a node applies a reload: new limits, a new peer network, a new listener. */
const configChanges = [
  ['transfer', { stripeWidth: 3 }],
  ['excludeReferences', ['example.test/unused']],
  ['registry', { workers: workerCount + 1 }],
] as const

const openLayer = ({ victim, layer }: FaultContext) => open(blobPath(victim, layer), 'r+')

/** An offset in the second half of the layer, which a transfer in progress has usually not reached. */
const damageOffset = ({ layer, rng }: FaultContext) => Math.floor((layer.size * (1 + rng.next())) / 2)

const table = {
  kill: {
    loss: inEveryRole('peers'),
    async inject({ victim }, repair) {
      await victim.starling.kill()
      repair.defer(() => victim.starling.start())
    },
  },
  stop: {
    loss: inEveryRole('peers'),
    isImmediate: true,
    async inject({ victim }, repair) {
      await victim.starling.stop()
      repair.defer(() => victim.starling.start())
    },
  },
  restart: {
    loss: inEveryRole('peers'),
    isImmediate: true,
    async inject({ victim }) {
      await victim.starling.stop()
      await victim.starling.start()
    },
  },
  freeze: {
    loss: inEveryRole('peers'),
    ownPull: whilePulling('suspended'),
    inject({ victim }, repair) {
      victim.starling.pause()
      repair.defer(() => victim.starling.resume())
    },
  },
  'link-down': {
    dropsPackets: true,
    loss: inEveryRole('peers'),
    ownPull: whilePulling('impaired'),
    async inject({ network, machines }, repair) {
      await Promise.all(machines.map(({ index }) => network.setLink(index, false)))
      for (const { index } of machines) repair.defer(() => network.setLink(index, true))
    },
  },
  'tcp-reset': {
    loss: inEveryRole('peers'),
    async inject({ network, victim }, repair) {
      await network.resetTcp(victim.index)
      repair.defer(() => network.heal())
    },
  },
  'slow-link': {
    slowsTransfers: true,
    roles,
    // The registry is behind the same slow link, so it is no better for the victim than a peer.
    loss: inEveryRole('serving'),
    ownPull: whilePulling('impaired'),
    async inject({ network, machines }, repair) {
      await Promise.all(machines.map(({ index }) => network.setRate(index, '2mbit')))
      for (const { index } of machines) repair.defer(() => network.setRate(index, linkRate))
    },
  },
  'slow-disk': {
    slowsTransfers: true,
    loss: inEveryRole('serving'),
    roles: ['leader', 'puller', 'first'],
    ownPull: whilePulling('impaired'),
    imageMib: 48,
    inject({ machines }, repair) {
      for (const machine of machines) slowDownDisk(machine, repair)
    },
  },
  'hung-download': {
    loss: inEveryRole('serving'),
    roles: ['leader', 'first'],
    ownPull: whilePulling('impaired'),
    dropsPackets: true,
    inject: ({ uplink, machines }, repair) =>
      uplink.hang(
        machines.map(({ index }) => index),
        repair,
      ),
  },
  'pause-containerd': {
    loss: inEveryRole('serving'),
    ownPull: whilePulling('impaired'),
    inject({ machines }, repair) {
      for (const { containerd } of machines) {
        containerd.pause()
        repair.defer(() => containerd.resume())
      }
    },
  },
  'kill-containerd': {
    loss: inEveryRole('serving'),
    ownPull: whilePulling('aborted'),
    async inject({ victim }, repair) {
      await victim.containerd.kill()
      repair.defer(() => victim.containerd.restart())
    },
  },
  'cancel-pull': {
    loss: inEveryRole('serving'),
    roles: ['leader', 'puller'],
    ownPull: whilePulling('aborted'),
    inject: ({ pull }) => pull?.cancel(),
  },
  'remove-image': {
    loss: inEveryRole('serving'),
    async inject({ victim, pull, reference }) {
      // The image exists only after the pull. Slower nodes may still be reading from the victim then.
      await pull?.result
      await removeImage(victim, reference)
    },
  },
  'corrupt-blob': {
    loss: { holder: 'serving' },
    corrupts: true,
    roles: ['holder'],
    async inject(context) {
      await using file = await openLayer(context)
      const offset = damageOffset(context)
      const { buffer } = await file.read(Buffer.alloc(1), 0, 1, offset)
      await file.write(Buffer.of(buffer.readUInt8() ^ 1), 0, 1, offset)
    },
  },
  'truncate-blob': {
    loss: { holder: 'serving' },
    corrupts: true,
    roles: ['holder'],
    async inject(context) {
      await using file = await openLayer(context)
      await file.truncate(damageOffset(context))
    },
  },
  reload: {
    loss: {},
    async inject({ victim: { starling }, rng }, repair) {
      const apply = async (text: string) => {
        await writeFile(starling.configFile, text)
        starling.reload()
      }
      const original = await readFile(starling.configFile, 'utf8')
      const config = parse(original) as Record<string, object>
      for (const [key, value] of shuffled(configChanges, rng).slice(0, 2))
        config[key] = Array.isArray(value) ? value : { ...config[key], ...value }
      await apply(stringify(config))
      repair.defer(() => apply(original))
    },
  },
  'full-disk': {
    loss: { leader: 'serving' },
    ownPull: { leader: 'aborted' },
    async inject({ victim, role }, repair) {
      // A puller's containerd keeps its free space, so that its pull must still succeed.
      if (role !== 'puller') await fillDisk(victim.containerd.root, repair)
      await fillDisk(join(victim.starling.dir, 'data'), repair)
    },
  },
} satisfies Record<string, Fault>

export type FaultName = keyof typeof table
export const faults: Readonly<Record<FaultName, Fault>> = table
