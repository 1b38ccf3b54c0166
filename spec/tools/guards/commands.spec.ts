import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import { Command } from 'commander'
import { nameLabel } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { containerd, host, hostFacts, main } from './fake-host.ts'
import { onCluster } from './fake-kubernetes.ts'
import { objectOf } from './fake-objects.ts'
import { importedEverywhere, importedName, runWithSteps } from './fake-steps.ts'
import { type Outcome, runInProcess, type Scene, typeAtPrompts } from './scene.ts'

const restart = 'systemctl try-restart containerd'
const hostsFile = 'certs.d/registry.test/hosts.toml'
const upgrade = onCluster('install', { installedBy: 'helm' })
const uninstall = onCluster('uninstall', { installedBy: 'helm' })
const keys = objectOf('Secret', 'starling-authority')
const purge: Scene = (t, ...options) =>
  onCluster('uninstall', { installedBy: 'helm', objects: [keys], countsTemporary: true })(
    t,
    '--purge',
    ...options,
  )
const role = objectOf('ClusterRole', '', '', {
  metadata: { name: 'starling.starling', labels: { [nameLabel]: 'starling' } },
})
const afterNamespace = onCluster('uninstall', { objects: [role], countsTemporary: true })
const rollback = onCluster('rollback', { installedBy: 'helm' })
const pause = onCluster('pause', { installedBy: 'helm' })
const resume = onCluster('resume', { installedBy: 'helm', isPaused: true })
const removeImport: Scene = (t, ...options) =>
  runWithSteps(t, importedEverywhere, 'remove', importedName, ...options)
const workload = objectOf('Pod', 'app', 'app', {
  spec: { nodeName: 'a', containers: [{ name: 'app', image: 'app' }] },
  status: { containerStatuses: [{ name: 'app', imageID: fakeDigest('app') }] },
})
const repair = onCluster('repair', { installedBy: 'helm', objects: [workload], countsTemporary: true })

/** A command, its scene, its further options, and changes that it makes without `--dry-run`. */
const dryRuns: readonly (readonly [string, Scene, string[], string[]])[] = [
  ['starling configure', host.configure, [], [hostsFile, 'config.toml']],
  [
    'starling cleanup',
    host.cleanup,
    [],
    [hostsFile, 'config.toml', 'releasePodPins', 'releaseTimedPins', 'releasePrefetches', 'deleteAllCopies'],
  ],
  [
    'starling install server',
    host.installServer,
    ['--restart-containerd'],
    ['write a file', 'config.toml', restart],
  ],
  [
    'starling install agent',
    host.installAgent,
    ['--restart-containerd'],
    ['write a file', 'config.toml', restart],
  ],
  ['starling remove', host.remove, [], ['store/index.json']],
  ['starling spread', host.spread, [], ['spread-start']],
  ['kubectl starling install', onCluster('install'), ['--yes'], ['helm upgrade', 'Namespace starling']],
  ['kubectl starling install, as an upgrade', upgrade, ['--yes'], ['helm upgrade']],
  [
    'kubectl starling install, to a directory',
    onCluster('install', { writesDirectory: true }),
    ['--yes'],
    ['kustomization.yaml'],
  ],
  ['kubectl starling uninstall', uninstall, ['--yes'], ['helm uninstall', 'patch starling-cleanup']],
  [
    'kubectl starling uninstall, with --purge',
    purge,
    ['--yes'],
    ['helm uninstall', 'Secret starling-authority'],
  ],
  [
    'kubectl starling uninstall, after a deleted namespace',
    afterNamespace,
    ['--yes'],
    ['patch starling-cleanup', 'ClusterRole starling.starling'],
  ],
  ['kubectl starling pause', pause, ['--yes'], ['patch starling']],
  ['kubectl starling resume', resume, ['--yes'], ['patch starling']],
  ['kubectl starling remove', removeImport, ['--yes'], ['a: delete', 'record']],
  ['kubectl starling rollback', rollback, ['--yes'], ['helm upgrade']],
  ['kubectl starling repair', repair, ['--yes'], ['repair-start']],
]

/** A command, its scene, the option that skips its prompts, their number, and the change that they guard. */
const prompts: readonly (readonly [string, Scene, string, number, string])[] = [
  ['starling install server', host.installServer, '--restart-containerd', 1, restart],
  ['starling install agent', host.installAgent, '--restart-containerd', 1, restart],
  ['starling uninstall', host.uninstall, '--restart-containerd', 1, restart],
  ['starling uninstall', host.uninstallServer, '--yes', 1, 'data/server/state.json'],
  ['kubectl starling install', upgrade, '--yes', 2, 'helm upgrade'],
  ['kubectl starling uninstall', uninstall, '--yes', 1, 'helm uninstall'],
  ['kubectl starling uninstall, with --purge', purge, '--yes', 1, 'Secret starling-authority'],
  [
    'kubectl starling uninstall, after a deleted namespace',
    afterNamespace,
    '--yes',
    1,
    'ClusterRole starling.starling',
  ],
  ['kubectl starling pause', pause, '--yes', 1, 'patch starling'],
  ['kubectl starling resume', resume, '--yes', 1, 'patch starling'],
  ['kubectl starling remove', removeImport, '--yes', 1, 'a: delete'],
  ['kubectl starling rollback', rollback, '--yes', 1, 'helm upgrade'],
  ['kubectl starling repair', repair, '--yes', 1, 'repair-start'],
]

function assertUnchanged({ code, changes, output }: Outcome, expectedCode = 0): void {
  assert.deepEqual({ code, changes, output }, { code: expectedCode, changes: [], output })
}

function assertChanged({ changes, output }: Outcome, expected: readonly string[]): void {
  for (const change of expected)
    assert.ok(changes.includes(change), `no ${change} in [${changes}]\n${output}`)
}

/** The full names of the commands that have one of these options. */
async function commandsWith(t: TestContext, ...flags: readonly string[]): Promise<Set<string>> {
  const plugin = await import('../../../lib/tools/cli/plugin/main.ts')
  const parse = t.mock.method(Command.prototype, 'parseAsync', async () => {})
  await runInProcess(main, ['--help'])
  await runInProcess(plugin.main, ['install', '--help'])
  const namesIn = (command: Command, name = command.name()): string[] => [
    ...(command.options.some(({ long = '' }) => flags.includes(long)) ? [name] : []),
    ...command.commands.flatMap((child) => namesIn(child, `${name} ${child.name()}`)),
  ]
  return new Set(parse.mock.calls.flatMap((call) => namesIn(call.this as Command)))
}

describe('--dry-run', () => {
  it('is tested here for every command that has it', async (t) => {
    assert.deepEqual(
      new Set(dryRuns.map(([title]) => title.split(',')[0])),
      await commandsWith(t, '--dry-run'),
    )
  })

  for (const [title, run, options, changes] of dryRuns) {
    it(`changes nothing in ${title}`, async (t) => assertUnchanged(await run(t, ...options, '--dry-run')))
    it(`is all that prevents the changes of ${title}`, async (t) =>
      assertChanged(await run(t, ...options), changes))
  }

  it('creates temporary objects only in the mode server', async (t) => {
    const install = onCluster('install', { countsTemporary: true })
    await t.test('client', async (t) => assertUnchanged(await install(t, '--yes', '--dry-run=client')))
    await t.test('server', async (t) =>
      assertChanged(await install(t, '--yes', '--dry-run=server'), ['DaemonSet starling-inspect']),
    )
  })

  it('is implied by configure --check', async (t) => assertUnchanged(await host.configure(t, '--check'), 1))
})

describe('a confirmation', () => {
  it('is tested here for every command that has one', async (t) => {
    const tested = prompts.map(([command]) => command.split(',')[0])
    assert.deepEqual(new Set(tested), await commandsWith(t, '--yes', '--restart-containerd'))
  })

  for (const [command, run, option, count, change] of prompts) {
    const agreeing = (length: number) => Array<string>(length).fill('y\n')

    it(`lets ${command} proceed`, async (t) => {
      const shown = typeAtPrompts(t, ...agreeing(count))
      assertChanged(await run(t), [change])
      assert.equal(shown.length, count)
    })

    it(`is skipped by ${command} ${option}`, async (t) => {
      const shown = typeAtPrompts(t)
      assertChanged(await run(t, option), [change])
      assert.deepEqual(shown, [])
    })

    for (let agreed = 0; agreed < count; agreed++)
      for (const [name, keys] of Object.entries({ Enter: '\n', 'not yet': 'not yet\n', 'Ctrl-D': '\u0004' }))
        it(`is declined by "${name}" at prompt ${agreed + 1} of ${command}`, async (t) => {
          const shown = typeAtPrompts(t, ...agreeing(agreed), keys)
          const outcome = await run(t)
          assert.equal(shown.length, agreed + 1)
          // A host's installer finishes without the restart.
          if (change === restart)
            assert.deepEqual([outcome.code, outcome.changes.includes(restart)], [0, false], outcome.output)
          else assertUnchanged(outcome, 1)
        })
  }

  it('of a restart is declined without a terminal', async (t) => {
    t.mock.getter(process, 'stdin', () => ({ isTTY: false }))
    const { code, changes } = await host.installServer(t)
    assert.deepEqual([code, changes.includes(restart)], [0, false])
  })

  it('of a purge is declined without a terminal', async (t) => {
    t.mock.getter(process, 'stdin', () => ({ isTTY: false }))
    const outcome = await purge(t)
    assertUnchanged(outcome, 1)
    assert.match(outcome.output, /--yes/)
  })
})

describe('starling install', () => {
  it('refuses to upgrade a running node that cannot share a cluster with this version', async (t) => {
    t.mock.property(hostFacts, 'version', '0.15.0')
    for (const options of [[], ['--dry-run']]) {
      const outcome = await host.installServer(t, ...options)
      assertUnchanged(outcome, 2)
      assert.match(outcome.output, /0\.15\.0.*stop starling" on all nodes/)
    }
  })

  it('refuses a containerd that would lose its fallback to the registry', async (t) => {
    t.mock.property(containerd.state, 'version', 'v2.0.2-k3s2')
    const outcome = await host.installFirst(t)
    assertUnchanged(outcome, 2)
    assert.match(outcome.output, /1\.32\.3/)
  })

  it("reports a removed key in the operator's configuration before any change", async (t) => {
    t.mock.property(hostFacts, 'isConfigEdited', true)
    const outcome = await host.installWithRemovedKey(t)
    assertUnchanged(outcome, 2)
    assert.match(outcome.output, /transfer\.mode/)
  })

  it("passes containerd's proxy on, without showing its password", async (t) => {
    const { output } = await host.installServer(t, '--dry-run')
    assert.match(output, /^# (\S+proxy\.env): would be written.*^ExecStart=[^\n]*=\1 /ms)
    assert.doesNotMatch(output, /user:secret/)
  })
})

describe('starling uninstall', () => {
  it('deletes no kept copy without a terminal, unless it has --yes', async (t) => {
    t.mock.property(hostFacts, 'hasCopies', true)
    t.mock.getter(process, 'stdin', () => ({ isTTY: false }))
    assertUnchanged(await host.uninstall(t), 1)
    assertChanged(await host.uninstall(t, '--yes'), ['deleteAllCopies'])
  })

  it('restores hosts.toml although the configuration has removed settings, and so does cleanup', async (t) => {
    t.mock.getter(process, 'stdin', () => ({ isTTY: false }))
    for (const run of [host.uninstallWithRemovedKey, host.cleanupWithRemovedKey]) {
      const outcome = await run(t)
      assert.equal(outcome.code, 0, outcome.output)
      assertChanged(outcome, [hostsFile])
    }
  })

  for (const [fact, title] of [
    ['hasRecord', 'that starling install has not set up'],
    ['hasSystemd', 'whose node it cannot stop'],
  ] as const)
    it(`refuses a host ${title}`, async (t) => {
      t.mock.property(hostFacts, fact, false)
      assertUnchanged(await host.uninstall(t), 2)
    })
})

describe("another tool's installation", () => {
  for (const command of ['install', 'uninstall'] as const)
    for (const isNamespaced of [false, true])
      it(`is left alone by ${command}, with an account for ${isNamespaced ? 'one namespace' : 'the cluster'}`, async (t) => {
        const outcome = await onCluster(command, { installedBy: 'another tool', isNamespaced })(t, '--yes')
        assertUnchanged(outcome, 1)
        assert.match(outcome.output, /ALREADY_INSTALLED/)
      })
})
