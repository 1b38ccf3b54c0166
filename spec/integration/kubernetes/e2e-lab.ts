import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { it, type TestContext } from 'node:test'
import { promises } from '../../e2e/promises.ts'
import { newestContainerd } from '../../support/containerd-release.ts'
import { type RunningCluster, startKubernetes } from '../../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference } from '../../support/kube/images.ts'
import type { Layout } from '../../support/kube/layouts.ts'
import { findKubernetes } from '../../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../../support/kube/workstation.ts'
import { startOwned } from '../../support/processes.ts'
import { projectDir } from '../../support/project.ts'

const programs = await findKubernetes()
export const skip = 'missing' in programs && programs.missing

/** The options that select these promises of the suite. */
export const only = (...names: string[]) => names.map((name) => `--only=${name}`)

/** Called when the suite reports a step. `interrupt` sends it SIGINT. */
type StepListener = (name: string, interrupt: () => void) => unknown

export type E2eLab = Awaited<ReturnType<typeof startE2eLab>>

/** The objects, directories and images that the suite could leave behind. */
async function traces(
  { control, machines }: RunningCluster,
  { configDir }: Pick<Layout, 'configDir'>,
): Promise<string[]> {
  const objects = await control.kubectl('get', 'namespaces,clusterroles,clusterrolebindings', '--output=name')
  const list = `ls /var/lib; find ${configDir}; for n in $(ctr namespaces ls -q); do ctr -n $n images ls -q; done`
  const onNodes = await Promise.all(machines.map((node) => node.type('sh', '-c', list)))
  return [objects, ...onNodes].flatMap((text) => text.match(/^.*(?:starling|:3050\d).*$/gm) ?? [])
}

/** A cluster without Starling, for `npm run e2e`. Its nodes already have the Node.js image, because there is no Docker Hub. */
export async function startE2eLab(layout: Layout, nodeCount: number) {
  if ('missing' in programs) assert.fail(programs.missing)
  const cluster = await startKubernetes(programs, nodeCount, {
    binDir: (await newestContainerd()).binDir,
    ...layout,
  })
  if (layout.cloudProvider !== undefined)
    await cluster.control.kubectl(
      'taint',
      'nodes',
      '--all',
      'node.cloudprovider.kubernetes.io/uninitialized-',
    )
  await importImage(cluster.machines, nodeReference, await nodeImage())
  return attachE2eLab(cluster, await openWorkstation(cluster, programs), layout)
}

/** Runs `npm run e2e` from a workstation, on a cluster whose context is `test`. Disposal ends the cluster. */
export async function attachE2eLab<Cluster extends RunningCluster>(
  cluster: Cluster,
  shell: Shell,
  layout: Pick<Layout, 'configDir'>,
) {
  const [PATH, HOME] = (await shell('printenv PATH HOME')).split('\n')
  const outputDir = join(cluster.dir, 'diagnostics')

  /** Returns the exit code and the steps by their result. The suite must leave nothing behind, whatever its result. */
  async function run(test: TestContext, options: readonly string[], onStep?: StepListener) {
    const args = [
      join(projectDir, 'spec/e2e/main.ts'),
      '--context=test',
      `--output-dir=${outputDir}`,
      ...options,
    ]
    const env = { PATH, HOME, GOGC: process.env.GOGC }
    const child = startOwned(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'inherit'] })
    child.ref()
    const closed = once(child, 'close')
    const steps = { ok: [] as string[], FAIL: [] as string[], skip: [] as string[] }
    for await (const line of createInterface(child.stdout ?? assert.fail())) {
      test.diagnostic(line)
      const [, result, name] = /^(ok|FAIL|skip) +(\S+)/.exec(line) ?? []
      if (name === undefined) continue
      steps[result as keyof typeof steps].push(name)
      await onStep?.(name, () => child.kill('SIGINT'))
    }
    const [code] = await closed
    assert.deepEqual(await traces(cluster, layout), [])
    return { code, ...steps }
  }

  return { cluster, outputDir, run, [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]() }
}

/** The result of a run in which every step passes. */
export const completeRun = {
  code: 0,
  ok: ['prepare', 'install', ...Object.keys(promises), 'uninstall', 'clean-up'],
  FAIL: [],
  skip: [],
}

export function acceptanceTest(title: string, layout: Layout, nodeCount: number): void {
  it(`the acceptance suite passes on ${title}`, { skip }, async (test) => {
    await using lab = await startE2eLab(layout, nodeCount)
    assert.deepEqual(await lab.run(test, []), completeRun)
  })
}
