import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import type { Direction } from '../../support/cluster/namespaces.ts'
import type { LogLine } from '../../support/cluster/node-process.ts'
import { createContainer } from '../../support/containers.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'
import {
  type RealisticImage,
  type RealisticImageSpec,
  realisticImage,
} from '../../support/realistic-image.ts'
import { watchLayer } from '../layer-progress.ts'
import { headStartMs, type Pull, removeImage, startPull, waitAnnounced } from '../pull.ts'
import type { Comparison, PullResult } from '../pull-limits.ts'
import type { Machine, MirrorNode, Testbed, TestbedOptions } from '../testbed.ts'
import { takeTimeline } from '../timeline.ts'

/** A scripted fault on a network of its own. Unlike the soak's rounds, it makes no random choices. */
export interface Situation {
  readonly title: string
  readonly testbed: Omit<TestbedOptions, 'registryKind'>
  /** The copies that the registry must send, or may send because of the fault. */
  readonly copies: number
  /** Runs one round, and resolves when the healthy nodes have finished. */
  play(scene: Scene): Promise<void>
}

export interface PushedImage extends RealisticImage {
  readonly reference: string
}

export interface SituationResult {
  /** The pulls of the healthy nodes, each with the same pull on a machine without Starling. */
  readonly comparisons: readonly Comparison[]
  /** The same for an image that the fault does not concern. */
  readonly unrelated: readonly Comparison[]
  /** The pulls of the faulty node, which can finish after the repair. */
  readonly faulty: readonly PullResult[]
  /** The bytes that the nodes received from the registry, except for the holders' own pulls. */
  readonly registryBytes: number
  /** The size of the images together. */
  readonly imageBytes: number
  readonly timeline: readonly LogLine[]
}

export const failuresOf = ({ comparisons, unrelated, faulty }: SituationResult) =>
  [...[...comparisons, ...unrelated].map(({ pull }) => pull), ...faulty].filter(
    ({ error }) => error !== undefined,
  )

/** The steps that a situation's round consists of. */
export class Scene {
  readonly testbed: Testbed
  /** Disposed when `play` has resolved. */
  readonly repair = new AsyncDisposableStack()
  readonly #name: string
  readonly #images: PushedImage[] = []
  readonly #marks: LogLine[] = []
  readonly #comparisons: Comparison[] = []
  readonly #unrelated: Comparison[] = []
  readonly #faulty: Pull[] = []
  #holderBytes = 0

  /** @param name unique among the testbed's rounds */
  constructor(testbed: Testbed, name: string) {
    this.testbed = testbed
    this.#name = name
  }

  /** The node that suffers the fault or holds the image. */
  get first(): MirrorNode {
    return this.testbed.nodes[0] ?? assert.fail('the testbed has no node')
  }

  get others(): readonly MirrorNode[] {
    return this.testbed.nodes.slice(1)
  }

  /** Adds a line to the merged logs. */
  mark(msg: string): void {
    this.#marks.push({ time: new Date().toISOString(), level: 'warn', machine: 'test', msg })
  }

  async push(spec: Omit<RealisticImageSpec, 'seed'>): Promise<PushedImage> {
    const seed = `${this.#name}-${this.#images.length + 1}`
    const image = await realisticImage({ ...spec, seed })
    const pushed = { ...image, reference: await this.testbed.push(`team/${seed}`, image) }
    this.#images.push(pushed)
    return pushed
  }

  /** Pushes an image, pulls it on the first node, and waits until the others know that. */
  async hold(spec: Omit<RealisticImageSpec, 'seed'>): Promise<PushedImage> {
    const image = await this.push(spec)
    const bytesBefore = await this.testbed.uplink.receivedBytes()
    assert.equal((await this.#start(this.first, image).result).error, undefined)
    this.#holderBytes += (await this.testbed.uplink.receivedBytes()) - bytesBefore
    await waitAnnounced(this.others, image.reference, [this.first.name])
    return image
  }

  /** Starts a pull on the faulty first node, and resolves after its head start. */
  async lead(image: PushedImage): Promise<void> {
    this.#faulty.push(this.#start(this.first, image))
    await elapse(headStartMs, "the first pull's head start")
  }

  /** Pulls on healthy nodes and on the control concurrently. */
  async pull(nodes: readonly MirrorNode[], image: PushedImage): Promise<void> {
    this.#comparisons.push(...(await this.#compare(nodes, image, this.testbed.control)))
  }

  /** Like `pull`, with a control that is otherwise idle. */
  async pullUnrelated(nodes: readonly MirrorNode[], image: PushedImage): Promise<void> {
    this.#unrelated.push(...(await this.#compare(nodes, image, this.testbed.faultyControl)))
  }

  /** Waits until a node has stored a part of the largest layer. */
  async waitForData(node: MirrorNode, { largestLayer }: PushedImage): Promise<void> {
    const storedBytes = watchLayer(node, largestLayer)
    await eventually(() => storedBytes() > 0, {
      what: `${node.name} receives data`,
      timeoutMs: 30_000,
      intervalMs: 20,
    })
  }

  /** Limits a machine's link until the repair. */
  async limitLink({ index }: Machine, rateMbit: number, only?: Direction): Promise<void> {
    const { network, linkRate } = this.testbed
    this.repair.defer(() => network.setRate(index, linkRate))
    await network.setRate(index, `${rateMbit}mbit`, only)
  }

  /** Plays one round. The testbed is healthy again afterwards, and has only kept copies. */
  async run(situation: Situation): Promise<SituationResult> {
    const { testbed } = this
    const started = new Date().toISOString()
    const bytesBefore = await testbed.uplink.receivedBytes()
    try {
      await situation.play(this)
    } finally {
      this.mark('FAULT REPAIRED')
      await this.repair.disposeAsync()
    }
    const faulty = await Promise.all(this.#faulty.map(({ result }) => result))
    const registryBytes = (await testbed.uplink.receivedBytes()) - bytesBefore - this.#holderBytes
    const timeline = await takeTimeline(testbed, started, this.#marks)
    const machines = [...testbed.nodes, testbed.control, testbed.faultyControl]
    for (const { reference, blobs } of this.#images) {
      await Promise.all(machines.map((machine) => removeImage(machine, reference)))
      for (const digest of blobs.keys()) await rm(testbed.upstream.blobFile(digest))
    }
    await testbed.cluster.waitWhole(undefined, 60_000)
    const imageBytes = this.#images.reduce((sum, { pulledBytes }) => sum + pulledBytes, 0)
    return {
      comparisons: this.#comparisons,
      unrelated: this.#unrelated,
      faulty,
      registryBytes,
      imageBytes,
      timeline,
    }
  }

  #start(machine: Machine, { reference, host }: PushedImage): Pull {
    this.mark(`${machine.name} PULLS ${reference}`)
    const pull = startPull(machine, reference, host.config.digest)
    void pull.result.then(({ error }) => this.mark(`${machine.name} ${error ?? `HAS ${reference}`}`))
    return pull
  }

  async #deploy(node: MirrorNode, image: PushedImage): Promise<PullResult> {
    const result = await this.#start(node, image).result
    if (result.error === undefined) await createContainer(node.containerd, image.reference)
    return result
  }

  async #compare(nodes: readonly MirrorNode[], image: PushedImage, direct: Machine): Promise<Comparison[]> {
    const pulls = Promise.all(nodes.map((node) => this.#deploy(node, image)))
    const control = await this.#start(direct, image).result
    assert.equal(control.error, undefined, 'the control failed, so the testbed is broken')
    return (await pulls).map((pull) => ({ pull, control }))
  }
}
