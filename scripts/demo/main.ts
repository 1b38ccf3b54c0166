/**
 * `npm run demo` compares concurrent pulls over a slow link without and with Starling. It then shows that a
 * pull still works while the registry and a node are down. `--help` lists the options.
 */
import { writeFile } from 'node:fs/promises'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { parseRateBytes } from '../../lib/base/config/formats.ts'
import { describeError } from '../../lib/base/core/errors.ts'
import { formatSize } from '../../lib/base/core/units.ts'
import { loopbackNetwork } from '../../spec/support/cluster/network.ts'
import { withCluster } from '../../spec/support/cluster.ts'
import { startSlowRegistry } from '../../spec/support/slow-registry.ts'
import { containerdStores } from './containerd-stores.ts'
import { addTools, keep } from './keep.ts'
import { takePicture } from './picture.ts'
import { findPlace } from './place.ts'
import { play } from './play.ts'
import { publish } from './pulls.ts'
import { createScreen } from './screen.ts'
import { smallStores } from './small-stores.ts'

const registryName = 'registry.example.com'
const usage = `npm run demo -- [options]
  --keep             keep the nodes running and suggest commands to try
  --screenshot FILE  save a screenshot of the dashboard (requires chromium)
  --containerd       use real containerd instances (requires root)
  --nodes N          number of nodes, 3 to 9 (default: 5, or 3 with --containerd)
  --link RATE        bandwidth of the link to the registry (default: 2.5MiB/s)`

interface Options {
  readonly keep: boolean
  readonly screenshot: string | undefined
  readonly containerd: boolean
  readonly nodes: number
  readonly bytesPerSecond: number
}

/** Returns undefined for `--help`. @throws Error if an option is invalid */
function readOptions(): Options | undefined {
  const { values } = parseArgs({
    options: {
      keep: { type: 'boolean', default: false },
      screenshot: { type: 'string' },
      containerd: { type: 'boolean', default: false },
      nodes: { type: 'string' },
      link: { type: 'string', default: '2.5MiB/s' },
      help: { type: 'boolean', short: 'h' },
    },
  })
  if (values.help === true) return undefined
  const { keep, screenshot, containerd, link } = values
  const nodes = Number(values.nodes ?? (containerd ? 3 : 5))
  if (!Number.isInteger(nodes) || nodes < 3 || nodes > 9)
    throw new Error(`--nodes must be an integer from 3 to 9, not ${JSON.stringify(values.nodes)}`)
  const bytesPerSecond = parseRateBytes(link) ?? 0
  if (bytesPerSecond < 2 ** 20 || bytesPerSecond === Number.POSITIVE_INFINITY)
    throw new Error(`--link must be a rate of at least 1MiB/s, not ${JSON.stringify(link)}`)
  return { keep, screenshot, containerd, nodes, bytesPerSecond }
}

async function main(): Promise<void> {
  const options = readOptions()
  if (options === undefined) return void process.stdout.write(`${usage}\n`)
  const { nodes, bytesPerSecond } = options
  const screen = createScreen(process.stdout, process.env)
  await using registry = await startSlowRegistry(bytesPerSecond)
  const image = await publish(registry, registryName, 'team/app:1.0', [0.25, 7.75])
  screen.say(`
Starling is a peer-to-peer registry mirror: the nodes of a cluster pull
container images from each other. This demo runs ${nodes} nodes as local processes.
They pull the same ${formatSize(image.sizeBytes)} image concurrently, and share one ${formatSize(bytesPerSecond)}/s
link to the registry.`)
  await using stores = options.containerd ? containerdStores(registry.url) : smallStores(registry.url)
  const place = await findPlace(nodes)
  const clusterOptions = {
    nodes,
    started: 0,
    network: loopbackNetwork(place.addresses),
    p2pPort: place.p2pPort,
    registryPort: place.registryPort,
    store: stores.configFor,
    configure: (config: object) => ({
      ...config,
      manageHosts: true,
      'disable-default-registry-endpoint': true,
    }),
  }
  await withCluster(clusterOptions, async (cluster) => {
    const registries = stringify({ mirrors: { [registryName]: { endpoint: [registry.url] } } })
    for (const node of cluster.nodes) {
      await writeFile(node.registriesFile, registries)
      // The nodes discover each other during the first round of pulls, which bypasses them.
      node.launch()
    }
    const scene = { screen, registry, registryName, stores, image, cluster }
    await play(scene)
    if (options.screenshot !== undefined) {
      await addTools(scene)
      await takePicture(scene, options.screenshot)
    }
    if (options.keep) await keep(scene)
  })
}

try {
  await main()
} catch (error) {
  process.stderr.write(`The demo failed: ${describeError(error)}\n`)
  process.exitCode = 1
}
