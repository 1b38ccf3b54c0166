// The forms of a wiring test. spec/architecture/wiring.spec.ts finds their calls, whose first argument must be a literal.

import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { eventually } from '../../support/eventually.ts'
import type { Cluster } from './cluster.ts'
import { type Settings, type TestNode, waits } from './node.ts'

export interface SettingTest<Effect> {
  /** Further settings. Only those that a value needs to be valid may depend on it. */
  readonly with?: Settings | ((value: unknown) => Settings)
  /** Runs once, before the first case. */
  readonly prepare?: () => Promise<unknown>
  /** The setting's values, each with the expected result of `observe`. Undefined omits the key. */
  readonly cases: readonly (readonly [value: unknown, effect: NoInfer<Effect>])[]
  /** Acts as a user would, and returns what that user sees. */
  observe(value: unknown): Effect | Promise<Effect>
  /** Repeats `observe`, for an effect that takes time. Each case must then differ from the state before it. */
  readonly waits?: true
}

/** For `assert.deepEqual` on a value that takes time. */
export async function becomes<T>(
  observe: () => T | Promise<T>,
  expected: NoInfer<T>,
  message?: string,
): Promise<void> {
  const check = async () => assert.deepEqual(await observe(), expected) ?? true
  await eventually(check, { ...waits, ...(message !== undefined && { what: message }) })
}

async function runCases<Effect>(
  key: string,
  test: SettingTest<Effect>,
  apply: (settings: Settings) => Promise<void>,
) {
  const [first, ...others] = test.cases.map(([, effect]) => effect)
  assert.ok(
    others.some((effect) => !isDeepStrictEqual(effect, first)),
    'two cases need different effects',
  )
  await test.prepare?.()
  for (const [value, effect] of test.cases) {
    const name = `${key}: ${JSON.stringify(value)}`
    await apply({ ...(typeof test.with === 'function' ? test.with(value) : test.with), [key]: value })
    if (test.waits) await becomes(() => test.observe(value), effect, name)
    else assert.deepEqual({ [name]: await test.observe(value) }, { [name]: effect })
  }
}

/** Returns the function that tests a key of config.yaml by changing it on the running nodes. */
export const reloadsOn =
  (cluster: Pick<Cluster, 'reload'>) =>
  <Effect>(key: string, behaviour: string, test: SettingTest<Effect>): void =>
    void it(`${key} ${behaviour}`, async (t) => {
      t.after(() => cluster.reload({}))
      await runCases(key, test, (settings) => cluster.reload(settings))
    })

/** The same for a key that a running node only reports as changed. The node is stopped before and after the test. */
export const restartsOn =
  (node: TestNode) =>
  <Effect>(key: string, behaviour: string, test: SettingTest<Effect>): void =>
    void it(`${key} ${behaviour}, after a restart`, async (t) => {
      t.after(() => node.stop())
      await runCases(key, test, async (settings) => {
        if (node.isRunning) {
          await node.reload(settings)
          // A node rejects another identity instead.
          assert.match(node.problems().join(), /RESTART_REQUIRED|CONFIG_REJECTED/)
        }
        await node.restart(settings)
      })
    })

/** Tests a command that changes a node or a cluster. The body must show the state without the command, too. */
export function changes(command: string, behaviour: string, test: (t: TestContext) => Promise<void>): void {
  it(`${command} ${behaviour}`, test)
}

/** Tests a key that needs a restart and does not fit `restarts`, because a value prevents the start or only a process shows it. */
export const startsWith: typeof changes = changes
