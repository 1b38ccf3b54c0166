import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { cpuCgroups } from '../../../lib/base/system/cpu-cgroups.ts'
import type { LabNode } from '../../integration/containerd-lab.ts'
import { eventually } from '../../support/eventually.ts'
import { projectDir } from '../../support/project.ts'

const sharesPerCpu = 1024
/** The other pods request this share of the node's CPUs, and use all that they get. */
const requestedShare = 0.75

/** The chart's default CPU request, in CPUs. */
export async function chartRequest(): Promise<number> {
  const values = await readFile(join(projectDir, 'deploy/helm/starling/values.yaml'), 'utf8')
  const { cpu } = (parse(values) as { resources: { requests: { cpu: string } } }).resources.requests
  return Number.parseFloat(cpu) / (String(cpu).endsWith('m') ? 1000 : 1)
}

/**
 * Gives a node the CPU cgroups that a kubelet creates, and fills it with busy pods. Containerd stays outside of the pods'
 * cgroup. It needs root.
 * @param requestCpus Starling's CPU request
 * @param starvesContainerd puts containerd among the pods instead, with the same request
 */
export async function saturate(
  { starling, containerd }: LabNode,
  requestCpus: number,
  starvesContainerd = false,
): Promise<AsyncDisposable> {
  await using undo = new AsyncDisposableStack()
  const own = await cpuCgroups()
  const [home = '', root = ''] = [own[0], own.at(-1)]
  const isV2 = existsSync(join(root, 'cgroup.controllers'))
  const cpus = availableParallelism()
  async function create(parent: string, name: string, requested: number, hasChildren = false) {
    const dir = join(parent, name)
    await mkdir(dir)
    undo.defer(async () => {
      await eventually(() => rmdir(dir).then(() => true), { what: `${dir} is empty` })
    })
    const shares = Math.max(2, Math.round(requested * sharesPerCpu))
    // The kubelet's conversion for cgroup v2.
    if (isV2)
      await writeFile(join(dir, 'cpu.weight'), String(1 + Math.floor(((shares - 2) * 9999) / 262_142)))
    else await writeFile(join(dir, 'cpu.shares'), String(shares))
    if (isV2 && hasChildren) await writeFile(join(dir, 'cgroup.subtree_control'), '+cpu')
    return dir
  }
  const move = (pid: number | undefined, dir: string) => writeFile(join(dir, 'cgroup.procs'), String(pid))
  async function place(pid: number | undefined, dir: string) {
    if (pid === undefined) return
    await move(pid, dir)
    undo.defer(() => move(pid, home).catch(() => {}))
  }

  const machine = await create(root, `starling-bench-${process.pid}`, cpus + 1, true)
  const pods = await create(machine, 'pods', cpus, true)
  const runtime = starvesContainerd
    ? create(pods, 'containerd', requestCpus)
    : create(machine, 'containerd', 1)
  await place(containerd.pid(), await runtime)
  await place(starling.pid, await create(pods, 'starling', requestCpus))
  const others = await create(pods, 'others', requestedShare * cpus)
  for (let count = 0; count < 2 * cpus; count++) {
    // The loop ends with this process, even after a crash.
    const loop = spawn('sh', ['-c', 'while kill -0 "$PPID"; do :; done'], { stdio: 'ignore' })
    const exited = once(loop, 'exit')
    undo.defer(async () => {
      loop.kill('SIGKILL')
      await exited
    })
    await move(loop.pid, others)
  }
  return undo.move()
}
