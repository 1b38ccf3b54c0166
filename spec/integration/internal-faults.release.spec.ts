import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, rm, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { buildImage } from '../support/oci-image.ts'
import { projectDir } from '../support/project.ts'
import { starlingSource } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { registry, skipLab, waitHolders } from './containerd-lab.ts'
import { runBriefly, startKeepLab, waitKept } from './keep-lab.ts'
import { pull } from './private-lab.ts'
import { reports } from './private-nodes.ts'

const freezer = '/sys/fs/cgroup/freezer'
const waiting = { timeoutMs: 150_000, intervalMs: 1_000 }

/** A module that makes every plan of the kept copies throw while a file exists. */
const breaksPlans = (file: string) => `
import { existsSync } from 'node:fs'
import { LocalImages } from ${JSON.stringify(join(projectDir, 'lib/images/keep/plan/local-images.ts'))}
const { takeChanged } = LocalImages.prototype
LocalImages.prototype.takeChanged = function (...args) {
  if (existsSync(${JSON.stringify(file)})) throw new Error('a planted bug')
  return takeChanged.apply(this, args)
}`

/** Puts only the main thread into the state of one that waits for a disk, so that the watchdog spares it. */
async function stallMainThread(pid: number | undefined): Promise<AsyncDisposable> {
  const undo = new AsyncDisposableStack()
  const group = undo.adopt(await mkdtemp(join(freezer, 'starling-')), (path) => rmdir(path))
  await writeFile(join(group, 'tasks'), String(pid))
  undo.defer(() => writeFile(join(freezer, 'tasks'), String(pid)))
  await writeFile(join(group, 'freezer.state'), 'FROZEN')
  return undo
}

describe('a fault inside Starling', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  let lab: Awaited<ReturnType<typeof startKeepLab>>
  let bug: string

  async function push(target: string) {
    const image = await buildImage({ seed: target, layers: Array(3).fill({ sizeBytes: 100_000 }) })
    await lab.push(target, image)
    return { image, name: `${registry}/${target}` }
  }

  before(async () => {
    const { path } = undo.use(await tempFolder('faults'))
    bug = join(path, 'bug')
    await writeFile(`${bug}.mjs`, breaksPlans(bug))
    lab = await startKeepLab(undo, {
      nodes: 2,
      bin: starlingSource,
      envOf: (index) => (index === 0 ? { NODE_OPTIONS: `--import=${bug}.mjs` } : undefined),
    })
  })
  after(() => undo.disposeAsync())

  it('a stalled main thread delays one request, and peers serve the node again afterwards', {
    skip: !existsSync(freezer) && 'needs cgroup v1',
  }, async (t) => {
    const [holder, node] = [lab.node(0), lab.node(1)]
    const [first, second, shared] = [await push('first:1'), await push('second:1'), await push('shared:1')]
    {
      await using _ = await stallMainThread(node.starling.pid)
      for (const [{ name }, atMost] of [
        [first, 12],
        [second, 2],
      ] as const) {
        const startedMs = performance.now()
        await pull(node, name)
        const seconds = (performance.now() - startedMs) / 1000
        t.diagnostic(`${name}: ${seconds.toFixed(1)} s`)
        measure(`the pull of ${name} with a stalled main thread (s)`, seconds, { atMost })
        // A further timeout would add 10 s.
        assert.ok(seconds < atMost + 8)
      }
    }
    await lab.cluster.waitWhole()
    await pull(holder, shared.name)
    await waitHolders(node.starling, shared.name, [holder.starling.name])
    lab.upstream.forget()
    await pull(node, shared.name)
    assert.deepEqual(
      lab.upstream.requests().filter(({ path, bytes }) => path.includes('/blobs/') && bytes > 1),
      [],
    )
  })

  it('a plan of the kept copies that keeps failing is in the log and in status, until one succeeds', async (t) => {
    const node = lab.node(0)
    const { image, name } = await push('kept:1')
    const isReported = () => reports(node, 'COPYING_FAILED', 'a planted bug')
    await writeFile(bug, '')
    await pull(node, name)
    await runBriefly(node, name)
    await eventually(isReported, waiting)
    assert.ok(node.starling.logs().some(({ level, error }) => level === 'warn' && error === 'a planted bug'))
    t.diagnostic((await lab.node(1).starling.cli('status', '--cluster')).stdout)
    await rm(bug)
    await waitKept(node.starling, image, 2)
    await eventually(async () => !(await isReported()), waiting)
  })
})
