import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { describeError } from '../../lib/base/core/errors.ts'
import { formatSize } from '../../lib/base/core/units.ts'
import type { ClusterNode } from '../../spec/support/cluster/node-process.ts'
import { publish, type Scene } from './pulls.ts'

/** Failed pulls are retried, as a kubelet would retry them. */
const pullAgainMs = 6000
const layersMib = [0.5, 30]
/** Startup can be slow when all nodes share a few CPU cores. */
const startMs = 120_000

/** The interactive commands of `--keep`, with their descriptions. */
export const eventWords = {
  pull: 'pull a new image on all nodes',
  kill: 'kill a node',
  cut: 'disconnect the registry, then pull a new image',
  mend: 'reconnect the registry and restart the killed nodes',
} as const

type EventWord = keyof typeof eventWords

const isEventWord = (word: string): word is EventWord => Object.hasOwn(eventWords, word)

/** Reads commands from standard input and runs them sequentially. */
export function readCommands({ screen, registry, registryName, stores, cluster }: Scene): void {
  let images = 0
  let isCut = false
  const running = () => cluster.nodes.filter((node) => node.running)

  /** Retries until the pull succeeds. Returns false if the node is killed first. */
  async function pullUntilThere(node: ClusterNode, image: string): Promise<boolean> {
    while (node.running) {
      const isThere = await stores.pull(node, image, 'starling').then(
        () => true,
        () => false,
      )
      if (isThere) return true
      await delay(pullAgainMs)
    }
    return false
  }

  const happen: Readonly<Record<EventWord, () => Promise<string>>> = {
    async pull() {
      images += 1
      const { name, sizeBytes } = await publish(registry, registryName, `team/model:${images}`, layersMib)
      const nodes = running()
      void Promise.all(nodes.map((node) => pullUntilThere(node, name))).then((ends) =>
        screen.say(`${name} is on ${ends.filter(Boolean).length} nodes.`),
      )
      return `${nodes.length} nodes are pulling ${name}, ${formatSize(sizeBytes)}.`
    },
    async kill() {
      // Spare the third node, which serves the dashboard.
      const node = running().findLast(({ index }) => index !== 2)
      if (node === undefined) return 'Only one node is left.'
      await node.kill()
      return `Killed ${node.name}.`
    },
    async cut() {
      await registry.unplug()
      isCut = true
      return `The registry is offline. ${await happen.pull()}`
    },
    async mend() {
      if (isCut) await registry.plugIn()
      isCut = false
      const dead = cluster.nodes.filter((node) => !node.running)
      await Promise.all(dead.map((node) => node.start(startMs)))
      return 'The registry is online, and all nodes are running.'
    },
  }

  let last = Promise.resolve()
  createInterface({ input: process.stdin }).on('line', (line) => {
    const word = line.trim()
    if (word === '') return
    last = last.then(async () => {
      const said = isEventWord(word)
        ? await happen[word]().catch(describeError)
        : `Available commands: ${Object.keys(eventWords).join(', ')}.`
      screen.say(said)
    })
  })
}
