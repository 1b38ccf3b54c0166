// `kubectl starling import` and `remove` in this process, with scripted pods on the nodes a and b.

import { readFileSync } from 'node:fs'
import { PassThrough } from 'node:stream'
import { json } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import type { Build } from '../../../lib/base/archive/import-entries.ts'
import type { Holding } from '../../../lib/images/import/remove.ts'
import type { ToolOptions } from '../../../lib/tools/cluster-installer/run-tool.ts'
import type { RunningTool } from '../../../lib/tools/cluster-installer/start-tool.ts'
import { ClusterTools } from '../../../lib/tools/cluster-installer/tools.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { fakePod, listOf } from '../../support/kube-objects.ts'
import { runInProcess } from './scene.ts'

/** Returns the last message of a step, or the error output of a kubectl that fails. */
export type FakeSteps = (step: string, node: string) => object | string

export const importedName = 'registry.test/app:1'
export const imported: Build = {
  name: importedName,
  digest: fakeDigest('app'),
  revision: 5,
  platforms: [],
  sizeBytes: 1,
  copies: '2',
  maxDiskPercent: 80,
}

export const holdingOf = (image: string, isImport = true): Holding => ({
  image,
  stored: [{ name: image, target: imported.digest, entries: [], labels: {} }],
  isImport,
  files: [],
})

export const importedEverywhere: FakeSteps = (step) => ({
  result:
    {
      entries: { entries: [imported], nowMs: 1000 },
      survey: { holdings: [holdingOf(importedName)] },
      plan: { added: [imported], placed: [{ build: imported, nodes: ['a', 'b'] }] },
      apply: { outdated: [] },
      finish: { pinned: [['a', 'b']], warnings: [] },
    }[step] ?? {},
})

export async function runWithSteps(t: TestContext, steps: FakeSteps, ...args: readonly string[]) {
  const { main } = await import('../../../lib/tools/cli/plugin/main.ts')
  /** By node and step, such as `a: delete`. `record` has the patch of the ConfigMap. */
  const requests = new Map<string, unknown>()
  async function kubectl(words: readonly string[], _?: ToolOptions): Promise<string> {
    const file = words.find((word) => word.startsWith('--patch-file='))?.split('=')[1]
    if (file !== undefined) requests.set('record', JSON.parse(readFileSync(file, 'utf8')).data)
    return words[1] === 'pods' ? listOf(fakePod('a', 'a', 'Running'), fakePod('b', 'b', 'Running')) : ''
  }
  async function startKubectl(this: ClusterTools, words: readonly string[]): Promise<RunningTool> {
    this.throwIfInterrupted()
    const [node = '', step = ''] = [words[2], words[words.indexOf('plugin') + 1]]
    const stdin = new PassThrough()
    const response = steps(step, node)
    return {
      stdin,
      stdout: null,
      async *output() {
        if (typeof response === 'string') return
        requests.set(`${node}: ${step}`, await json(stdin))
        yield Buffer.from(`{}\n${JSON.stringify(response)}\n`)
      },
      exitCode: async () => (typeof response === 'string' ? 2 : 0),
      stderr: async () => (typeof response === 'string' ? response : ''),
      async [Symbol.asyncDispose]() {},
    }
  }
  const mocks = [
    t.mock.method(ClusterTools.prototype, 'kubectl', kubectl),
    t.mock.method(ClusterTools.prototype, 'startKubectl', startKubectl),
  ]
  const outcome = await runInProcess(main, args)
  for (const { mock } of mocks) mock.restore()
  return { ...outcome, requests, changes: [...requests.keys()].filter((key) => /delete|record/.test(key)) }
}
