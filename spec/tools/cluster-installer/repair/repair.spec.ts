import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import { repairCluster, reportMissingLayers } from '../../../../lib/tools/cluster-installer/repair/repair.ts'
import type { ToolOptions } from '../../../../lib/tools/cluster-installer/run-tool.ts'
import type { InstallerSession } from '../../../../lib/tools/cluster-installer/session.ts'
import { ClusterTools } from '../../../../lib/tools/cluster-installer/tools.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const agent = {
  metadata: { name: 'agent' },
  spec: { nodeName: 'a' },
  status: { conditions: [{ type: 'Ready', status: 'True' }] },
}
const admitted = { requests: { cpu: '1' }, limits: { cpu: '2' } }
const resources = { ...admitted, limits: { ...admitted.limits, 'example.com/gpu': '1' } }
const podIn = (namespace: string) => ({
  metadata: { name: 'web', namespace, labels: { 'app.kubernetes.io/name': namespace } },
  spec: { nodeName: 'a', containers: [{ name: 'app', image: `${namespace}/web:1`, resources }] },
  status: { containerStatuses: [{ name: 'app', imageID: fakeDigest(namespace) }] },
})

interface Script {
  /** Each has one pod, whose name label is the same. */
  readonly namespaces?: readonly string[]
  /** Admission refuses the pods of this namespace. */
  readonly refused?: string
  /** Admission accepts only the workloads' CPU amounts. */
  readonly hasLimitRange?: true
  /** Ctrl-C arrives during this request. */
  readonly interruptedAt?: 'create' | 'repair-start' | 'repair-wait'
}

/** A cluster whose two images each lack a layer, which arrives once its pod exists. */
function start(
  t: TestContext,
  { refused, hasLimitRange, interruptedAt, namespaces = ['bank', 'shop'] }: Script = {},
) {
  const workloads = namespaces.map(podIn)
  const controller = new AbortController()
  const [pods, repairs, lines] = [new Set<string>(), new Set<string>(), [] as string[]]

  function respond(words: readonly string[], input = ''): unknown {
    const [verb, , name = ''] = words.filter((word) => !word.startsWith('-'))
    if (verb === 'get' && !words.some((word) => word.startsWith('--selector'))) return { items: workloads }
    if (verb === 'get') return { items: words.includes('--all-namespaces') ? [] : [agent] }
    if (verb === 'delete') return pods.delete(name)
    if (verb === 'create') {
      const { metadata, spec } = JSON.parse(input).items[0]
      const isOutOfRange = hasLimitRange && !isDeepStrictEqual(spec.containers[0].resources, admitted)
      if (metadata.namespace === refused || isOutOfRange) throw new StarlingError('INSTALL_FAILED', 'denied')
      return pods.add(metadata.name)
    }
    if (!words.includes('repair-step')) return []
    const { id, images = [] } = JSON.parse(words.at(-1) ?? '')
    const layersOf = ({ name }: { name: string }) => [
      { digest: fakeDigest(name), sizeBytes: 1, source: 'registry' },
    ]
    if (words.includes('repair-survey'))
      return images.map((image: { name: string }) => ({ state: 'incomplete', layers: layersOf(image) }))
    const isDone = !words.includes('repair-start') && repairs.has(`${id} pulled`)
    if (words.includes('repair-end')) for (const key of [id, `${id} pulled`]) repairs.delete(key)
    else repairs.add(words.includes('repair-wait') && pods.size > 0 ? `${id} pulled` : id)
    const phase = isDone || (words.includes('repair-wait') && pods.size > 0) ? 'done' : 'carrier'
    return { phase, carrier: fakeDigest(id), restored: [], receivedBytes: 0 }
  }

  t.mock.method(
    ClusterTools.prototype,
    'run',
    async function (this: ClusterTools, _: string, words: readonly string[], options?: ToolOptions) {
      this.throwIfInterrupted()
      const response = JSON.stringify(respond(words, options?.input))
      if (words.includes(interruptedAt ?? '')) controller.abort()
      this.throwIfInterrupted()
      return response
    },
  )
  const session: InstallerSession = {
    tools: new ClusterTools('starling', { options: [], files: [] }, controller.signal),
    timeoutMs: 60_000,
    report: (line) => lines.push(line),
    progress() {},
    warn() {},
    async confirm() {},
  }
  const repair = () => repairCluster(session, { images: [], dryRun: false, showPlan() {} })
  return { session, repair, lines, remains: () => [...pods, ...repairs] }
}

it('a repair continues after a refused pod, and leaves nothing behind', async (t) => {
  const { repair, remains } = start(t, { refused: 'bank' })
  const { repaired, failed } = await repair()
  assert.deepEqual(
    [repaired, failed.map(({ name, failure }) => [name, failure.code]), remains()],
    [1, [['docker.io/bank/web:1', 'POD_REFUSED']], []],
  )
})

it('a repair reports the layers that other downloads have brought, but none of a failed image', async (t) => {
  const { restored, repairedCount } = await start(t, { refused: 'bank' }).repair()
  assert.deepEqual(restored, [{ digest: fakeDigest('shop/web:1'), sizeBytes: 1, source: 'registry' }])
  assert.deepEqual(repairedCount, { names: ['docker.io/shop/web:1'], otherBuilds: [] })
})

it("a repair uses the workload's resources, without its devices, if a LimitRange refuses the smallest", async (t) => {
  const { repaired, failed } = await start(t, { hasLimitRange: true }).repair()
  assert.deepEqual([repaired, failed], [2, []])
})

for (const interruptedAt of ['repair-start', 'create', 'repair-wait'] as const)
  it(`a repair leaves nothing behind after Ctrl-C during ${interruptedAt}`, async (t) => {
    const { repair, remains } = start(t, { interruptedAt })
    await assert.rejects(repair(), { name: 'AbortError' })
    assert.deepEqual(remains(), [])
  })

it("the installer's last lines count the incomplete images, and end with the command", async (t) => {
  const { session, lines, remains } = start(t)
  await reportMissingLayers(session, {})
  assert.match(lines.join('\n'), /^2 images .*\n +kubectl starling repair$/)
  assert.deepEqual(remains(), [])
})

it("the installer demands no repair of Starling's own image if kept copies restore it", async (t) => {
  const { session, lines } = start(t, { namespaces: ['starling'] })
  await reportMissingLayers(session, { keepUsed: { enabled: true } })
  assert.equal(lines.length, 0)
  await reportMissingLayers(session, { keepUsed: { enabled: false } })
  assert.match(lines.join('\n'), /^1 image /)
})

it("the installer's last lines exclude private images only if containerd uses the plain listener", async (t) => {
  const { session, lines } = start(t)
  for (const manageHosts of [true, false])
    await reportMissingLayers(session, { containerd: { manageHosts }, ports: { plain: 5004 } })
  assert.deepEqual(
    lines.map((line) => /private/i.test(line)),
    [false, true],
  )
})
