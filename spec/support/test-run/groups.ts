import { dirname } from 'node:path'
import { dependencyReader, readSource } from './dependencies.ts'
import { checksForPrograms } from './packages.ts'
import type { Concurrency } from './schedule.ts'
import { folderOf, schedulingOf, startsNodes, tierOf } from './spec-names.ts'

/** Spec files that run together. */
export interface TestGroup {
  /** The files of each process. */
  readonly batches: readonly (readonly string[])[]
  readonly concurrency: Concurrency
  /** A process that takes longer fails. */
  readonly timeoutMs: number
  /** The group runs beside all others, with only the CPU time that they leave unused. */
  readonly isBackground?: boolean
}

/**
 * By default, V8 begins with a small heap, and collects all of it after each 64 MiB of buffers. That takes up to a third of a spec's
 * CPU time. Nodes in processes of their own keep the flags of production.
 */
export const largeHeap = [
  '--external-memory-accounted-in-global-limit',
  '--initial-old-space-size=256',
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
]

/** Such a spec measures its process or tests garbage collection, so it gets a process of its own with V8's defaults. */
const testsMemory = (file: string) => file.includes('memory')

export const nodeFlagsOf = (file: string): readonly string[] => (testsMemory(file) ? [] : largeHeap)

/** A quick spec downloads nothing, and each Node.js process would parse the machine's additional CAs. */
export function envOf(file: string): Record<string, string> {
  return tierOf(file) === 'quick' && !hasRepetitions(file) ? { NODE_EXTRA_CA_CERTS: '' } : {}
}

const readHelpers = dependencyReader((path) =>
  /^spec\/(?!support\/)/.test(path) ? readSource(path) : undefined,
)

/** Whether the gate runs only a part of the file, so that `--release` runs all of it. */
export const hasRepetitions = (file: string): boolean => readHelpers([file]).has('spec/support/scope.ts')

const readSpecCode = dependencyReader((path) => (path.startsWith('spec/') ? readSource(path) : undefined))

/** Code that changes its process for good, such as its environment or its modules. */
const changesProcess =
  /await replaceModule|syncBuiltinESMExports|process\.chdir|process\.env(\.\w+|\[.*\]) =[^=]|assign\(process\.env/
/** A module is evaluated once, so such a hook in a helper would apply only to the first file that imports it. */
const hasTopLevelHook = /^(before|after)(Each)?\(/m

/** The harness changes its process in the same way for each wiring test that starts nodes. */
const harness = ['spec/wiring/harness/host-paths.ts', 'spec/wiring/harness/api-server.ts']

/** Files with the same key can share a process. */
function processKeyOf(file: string): string {
  if (testsMemory(file) || startsNodes(file) || schedulingOf(file) !== undefined) return file
  const code = readSpecCode([file])
  const usesHarness = harness.filter((path) => code.delete(path)).length > 0
  const needsOwn = code
    .entries()
    .some(([path, text]) => changesProcess.test(text) || (path !== file && hasTopLevelHook.test(text)))
  if (needsOwn) return file
  // The gate's specs take longer, so all of one area would still be running after the others have ended.
  const place = tierOf(file) === 'quick' ? folderOf(file) : `${dirname(file)} ${checksForPrograms(file)}`
  return `${tierOf(file)} ${place} ${usesHarness}`
}

function groupOf(file: string) {
  const scheduling = schedulingOf(file)
  if (scheduling === 'alone' || scheduling === 'background') return scheduling
  if (folderOf(file) === 'robustness') return 'faults'
  return startsNodes(file) && tierOf(file) !== 'quick' ? 'heavy' : 'light'
}

/** Sorts long files and shared processes to the front, and files that wait for the installation to the end. */
function inOrder(batches: readonly string[][], waiting: ReadonlySet<string>): string[][] {
  const rank = ([file = '', ...others]: readonly string[]) =>
    (waiting.has(file) ? 2 : 0) + (schedulingOf(file) === 'long' || others.length > 0 ? 0 : 1)
  return batches.toSorted((a, b) => rank(a) - rank(b))
}

const separately = (files: readonly string[]) => files.map((file) => [file])

/**
 * Light specs run first, four at a time, because they mostly wait for timeouts and threads. The robustness suite follows without
 * other heavy specs, whose load would slow its nodes far more than its control. Those come next, two at a time or more while they
 * leave the cores idle, and then the specs that must run alone. Long simulations fill the gaps.
 * @param waiting the files that wait for the installation of programs
 * @param mayShare whether light specs of one directory share a process, which halves their CPU time
 */
export function groupsOf(
  files: readonly string[],
  waiting: ReadonlySet<string>,
  mayShare: boolean,
): TestGroup[] {
  const { background = [], light = [], faults = [], heavy = [], alone = [] } = Object.groupBy(files, groupOf)
  const byProcess = Map.groupBy(light, (file) => (mayShare ? processKeyOf(file) : file))
  // The last directory has the specs that wait longest for timeouts.
  const lightBatches = [...byProcess.values()].toReversed()
  return [
    {
      batches: separately(background),
      concurrency: { min: 2, max: 2 },
      timeoutMs: 60 * 60_000,
      isBackground: true,
    },
    { batches: inOrder(lightBatches, waiting), concurrency: { min: 4, max: 8 }, timeoutMs: 8 * 60_000 },
    { batches: separately(faults), concurrency: { min: 2, max: 2 }, timeoutMs: 25 * 60_000 },
    { batches: inOrder(separately(heavy), waiting), concurrency: { min: 2, max: 4 }, timeoutMs: 25 * 60_000 },
    { batches: separately(alone), concurrency: { min: 1, max: 1 }, timeoutMs: 10 * 60_000 },
  ]
}
