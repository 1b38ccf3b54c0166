import { join } from 'node:path'
import { Cluster } from './cluster.ts'
import { saveDiagnostics } from './diagnostics.ts'
import { Installation } from './installation.ts'
import { namespaces } from './names.ts'
import { examineCluster, manualCleanup } from './preflight.ts'
import { type ProductPromise, type PromiseName, promises } from './promises.ts'
import type { Build, Scene } from './scene.ts'

export interface SuiteOptions {
  readonly context: string
  /** Further options of `kubectl starling install`. */
  readonly installOptions: readonly string[]
  readonly selected: readonly PromiseName[]
  /** Receives a directory of diagnostics for each failure. */
  readonly outputDir: string
  /** Skips the remaining steps, but not the cleanup. */
  readonly signal: AbortSignal
  print(line: string): void
}

const promiseOf = (name: PromiseName): ProductPromise => promises[name]
const indented = (text: string) => text.trimEnd().replace(/^/gm, '      ')

/**
 * Prints the versions and one line for each step, and returns whether every step has passed.
 * @throws Error before any change, if the cluster is not suitable
 */
export async function runSuite({
  context,
  installOptions,
  selected,
  outputDir,
  signal,
  print,
}: SuiteOptions): Promise<boolean> {
  const cluster = new Cluster([`--context=${context}`], namespaces.starling, signal)
  const target = await examineCluster(cluster, context)
  for (const line of [...target.versions, '']) print(line)
  const installation = new Installation(cluster, target, installOptions)
  let hasPassed = true

  /** A step is skipped if it has no action, or if it fails because of an interruption. */
  async function step(
    name: string,
    title: string,
    act: (() => Promise<void>) | undefined,
    isInterrupted = () => signal.aborted,
  ) {
    const startedMs = performance.now()
    const report = (result: 'ok' | 'FAIL' | 'skip') => {
      const seconds = ((performance.now() - startedMs) / 1000).toFixed(0)
      print(`${result.padEnd(6)}${name.padEnd(15)}${seconds.padStart(4)} s  ${title}`)
      hasPassed &&= result === 'ok'
      return result === 'ok'
    }
    if (act === undefined || isInterrupted()) return report('skip')
    try {
      await act()
      return report('ok')
    } catch (error) {
      if (isInterrupted()) return report('skip')
      report('FAIL')
      print(indented(error instanceof Error ? error.message : String(error)))
      const dir = join(outputDir, name)
      await saveDiagnostics(cluster, target.allNodes, dir).then(
        () => print(indented(`Saved the diagnostics in ${dir}`)),
        (cause: unknown) => print(indented(`Cannot save the diagnostics: ${cause}`)),
      )
      return false
    }
  }

  const builds = new Map<PromiseName, Build | undefined>()
  let prepared: Scene | undefined
  await step('prepare', 'the installer accepts the nodes, and the test registries start', async () => {
    const scene = await installation.prepare()
    for (const name of selected) builds.set(name, await promiseOf(name).prepare?.(scene))
    prepared = scene
  })
  const isInstalled = await step(
    'install',
    'one command installs Starling on every node',
    prepared && (() => installation.install()),
  )
  const scene = isInstalled ? prepared : undefined
  for (const name of selected)
    await step(name, promises[name].title, scene && (() => promiseOf(name).check(scene, builds.get(name))))
  await step(
    'uninstall',
    'an uninstallation restores every hosts.toml',
    scene && (() => installation.uninstall()),
  )
  const isClean = await step(
    'clean-up',
    'the suite removes its namespaces and files',
    () => installation.cleanUp(),
    () => false,
  )
  if (!isClean) print(`To finish the cleanup, run:\n${manualCleanup(context)}`)
  return hasPassed
}
