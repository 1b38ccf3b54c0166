import { writeFile } from 'node:fs/promises'
import { type Lab, type LabNode, registry, startLab, waitHolders } from '../integration/containerd-lab.ts'
import { namespaceNetwork } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import type { Benchmark } from './benchmark.ts'
import { round } from './support/statistics.ts'

/** Makes `url` the only upstream endpoint of the node's containerd. */
async function point({ starling }: LabNode, url: string): Promise<void> {
  const reloads = (await starling.metric('starling_reloads_total')) ?? 0
  await writeFile(starling.registriesFile, `mirrors: {${registry}: {endpoint: ["${url}"]}}\n`)
  process.kill(starling.pid ?? 0, 'SIGHUP')
  await eventually(async () => ((await starling.metric('starling_reloads_total')) ?? 0) > reloads)
  await runOrFail(process.execPath, [starlingBin, 'configure', '--config', starling.configFile])
}

const clients = ['ctr', 'kubelet'] as const

/** Pushes an image, and pulls it on the next node. Returns its name. */
async function heldByPeer(lab: Lab, index: number, seed: string): Promise<string> {
  const name = `${registry}/team/${seed}:1`
  const holder = lab.node((index + 1) % lab.nodes.length)
  await lab.push(`team/${seed}:1`, await buildImage({ seed, layers: [{ sizeBytes: 100_000 }] }))
  await holder.containerd.pull(name)
  await waitHolders(lab.node(index).starling, name, [holder.starling.name])
  return name
}

async function pullSeconds({ containerd }: LabNode, how: 'ctr' | 'kubelet', name: string): Promise<number> {
  const startedMs = performance.now()
  if (how === 'ctr') await containerd.pull(name)
  else {
    using cri = openCri(containerd.socket)
    await cri.pull(name)
  }
  return round((performance.now() - startedMs) / 1000, 1)
}

async function measure(failures: readonly string[], log: (line: string) => void) {
  const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
  // The last namespace stays empty and stands in for the registry.
  await using network = await namespaceNetwork(releases.length + 1)
  await using lab = await startLab({
    nodes: releases.length,
    network,
    cri: true,
    releaseOf: (index) => releases[index],
    // The benchmark replaces the registry's endpoint, which would make its images private.
    settings: { private: [], 'disable-default-registry-endpoint': true },
  })
  const rows: (string | number)[][] = []
  for (const [failure, what] of failures.entries()) {
    for (const node of lab.nodes) await point(node, `https://${registry}`)
    const names = new Map<string, string>()
    for (const index of releases.keys())
      for (const how of clients)
        names.set(`${index} ${how}`, await heldByPeer(lab, index, `${failure}-${index}-${how}`))
    for (const node of lab.nodes) await point(node, `http://${network.addressOf(releases.length)}:5000`)
    if (what === 'drops packets') await network.cut([releases.map((_, index) => index)])
    for (const [index, { version = '' }] of releases.entries()) {
      const times = []
      for (const how of clients)
        times.push(await pullSeconds(lab.node(index), how, names.get(`${index} ${how}`) ?? ''))
      log(`${what}, containerd ${version}: ${times.join(' s, ')} s`)
      rows.push([what, version, ...times])
    }
  }
  return rows
}

/** The duration of a pull by tag while the registry is unreachable. */
export const registryDown: Benchmark = {
  name: 'registry-down',
  title: 'A pull by tag while the registry is down',
  async run(log, options) {
    const failures = options.quick ? ['refuses connections'] : ['refuses connections', 'drops packets']
    return {
      columns: ['registry failure', 'containerd', 'ctr (s)', 'kubelet (s)'],
      rows: await measure(failures, log),
      notes: [
        'Each figure is one pull of a 100 kB image that a peer holds. Nodes run in network namespaces.',
      ],
    }
  },
}
