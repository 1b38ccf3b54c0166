import assert from 'node:assert/strict'
import { it } from 'node:test'
import { type CheckLine, mirrorBypassed, warning, wrong } from '../../lib/base/core/check-line.ts'
import type { NodeConfig } from '../../lib/base/core/config.ts'
import type { ReachResult } from '../../lib/base/core/reach-test.ts'
import { withReachTest } from '../../lib/node/reach-watch.ts'
import { bypassReason, costProblems } from '../../lib/node/status/containerd-view.ts'
import { eventually } from '../support/eventually.ts'
import { recordingLog } from '../support/fake-cluster.ts'

const reached: ReachResult = { state: 'reached' }
const ignored: ReachResult = { state: 'ignored' }
const slow: ReachResult = { state: 'inconclusive', reason: 'it is slow' }
const what = 'config_path of CRI'
const wrongPath = { what, ...wrong('CONFIG_PATH_WRONG', 'config_path is /other', mirrorBypassed) }
const store = { type: 'containerd', socket: '/run/k0s/containerd.sock', namespaces: ['k8s.io'] }

/** A started watch, whose attempts end only through `respond`, or when they are aborted. */
function startWatch(findings: readonly CheckLine[] = [], settings: object = {}) {
  const config = {
    store,
    certsDir: '/certs.d',
    manageHosts: true,
    registry: {},
    ...settings,
  } as unknown as NodeConfig
  const attempts: ((result: ReachResult) => void)[] = []
  const world = { connectedMs: 1 as number | undefined }
  const nothing = async () => {}
  const watch = withReachTest(
    { lines: () => findings, keepsLayers: () => false, look: nothing, start: nothing, stop: nothing },
    {
      config: () => config,
      connectedMs: () => world.connectedMs,
      log: recordingLog(),
      attempt: (signal) =>
        new Promise((resolve) => {
          attempts.push(resolve)
          signal.addEventListener('abort', () => resolve(ignored))
        }),
    },
  )
  void watch.start()
  return {
    watch,
    world,
    attempts,
    async respond(...results: readonly ReachResult[]) {
      for (const result of results) (await eventually(() => attempts.shift()))(result)
      await new Promise(setImmediate)
    },
    bypass: () => bypassReason(watch.lines()),
    codes: () => costProblems(watch.lines()).map(({ code }) => code),
    [Symbol.asyncDispose]: () => watch.stop(),
  }
}

it('a bypass needs two successive misses, so a slow containerd is never one', async () => {
  await using node = startWatch()
  assert.equal(node.bypass(), undefined)
  for (const result of [ignored, slow, ignored]) {
    await node.respond(result)
    assert.deepEqual(node.codes(), [])
  }
  await node.respond(ignored)
  assert.match(node.bypass() ?? '', /config_path = "\/certs\.d" in a drop-in file/)
})

it('the fix for a bypass names the right platform, although several use one socket', async () => {
  for (const [socket, certsDir, fix] of [
    [
      '/run/k3s/containerd/containerd.sock',
      '/var/lib/rancher/rke2/agent/etc/containerd/certs.d',
      /a new \S+\/rke2\//,
    ],
    ['/run/containerd/containerd.sock', '/etc/cri/conf.d/hosts', /the machine configuration/],
  ] as const) {
    await using node = startWatch([], { store: { ...store, socket }, certsDir })
    await node.respond(ignored, ignored)
    assert.match(node.bypass() ?? '', fix)
  }
})

it('a bypass outlasts an inconclusive attempt, and ends with a successful one', async () => {
  await using node = startWatch()
  const rejected: ReachResult = { state: 'rejected', reason: 'Forbidden' }
  await node.respond(rejected, rejected, slow)
  assert.deepEqual(node.codes(), ['MIRROR_UNREACHABLE'])
  await node.respond(reached)
  assert.deepEqual(node.codes(), [])
})

it('a result applies only until containerd restarts', async () => {
  await using node = startWatch()
  await node.respond(reached)
  await node.watch.look()
  assert.equal(node.attempts.length, 0)
  node.world.connectedMs = 2
  await node.watch.look()
  await node.respond(ignored, ignored)
  assert.ok(node.bypass())
  node.world.connectedMs = 3
  assert.equal(node.bypass(), undefined)
})

it("containerd's configuration decides until the test disproves it", async () => {
  await using node = startWatch([wrongPath])
  await node.respond(slow)
  assert.match(node.bypass() ?? '', /\/other/)
  await node.respond(reached)
  assert.deepEqual([node.bypass(), node.codes()], [undefined, ['CONFIG_PATH_UNCERTAIN']])
})

it('a successful test settles a doubt, but not a fault that would stop containerd', async () => {
  await using node = startWatch([
    { what, ...warning('CONTAINERD_RESTART_REQUIRED', 'a file has changed', mirrorBypassed) },
    { what, ...wrong('CONTAINERD_CONFIG_INVALID', 'invalid TOML', mirrorBypassed) },
  ])
  await node.respond(reached)
  assert.deepEqual([node.bypass(), node.codes()], [undefined, ['CONTAINERD_CONFIG_INVALID']])
})

it('a fault that both the configuration and the test show is one problem', async () => {
  await using node = startWatch([wrongPath])
  await node.respond(ignored, ignored)
  assert.deepEqual(node.codes(), ['CONFIG_PATH_WRONG'])
})

for (const [title, settings] of [
  ['Docker', { store: { ...store, namespaces: ['moby'] } }],
  ['a directory as its store', { store: { type: 'oci-layout' } }],
  ['a platform that configures the mirror', { manageHosts: false, registry: { plainListen: {} } }],
] as const)
  it(`a node with ${title} runs no test`, async () => {
    await using node = startWatch([], settings)
    assert.deepEqual([node.attempts, node.watch.lines()], [[], []])
  })

it('a node that stops sharing ends its test, whose result does not count', async () => {
  await using node = startWatch()
  await node.respond(ignored)
  await eventually(() => node.attempts.length === 1)
  node.world.connectedMs = undefined
  await node.watch.look()
  assert.deepEqual(node.watch.lines(), [])
})
