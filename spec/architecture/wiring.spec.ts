// A feature can be disconnected although its rules pass their tests. So each setting and each command that changes something needs a quick
// test through its entry point, in one of the forms of spec/wiring/harness/features.ts.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Command } from 'commander'
import { keysByEffect } from '../../lib/base/config/change-effects.ts'
import { configJsonSchema } from '../../lib/base/config/config-schema.ts'
import { createInstaller } from '../../lib/tools/cli/installer/main.ts'
import { createProgram } from '../../lib/tools/cli/main.ts'
import { createPlugin } from '../../lib/tools/cli/plugin/program.ts'
import { readSource } from '../support/test-run/dependencies.ts'
import { findSpecs, tierOf } from '../support/test-run/spec-names.ts'

const words = (text: string) => text.trim().split(/\s+/)

/** They change neither a node nor a cluster. Some write a file that the user names. */
const readingCommands = [
  ...words(
    `check complete completion dashboard events explain export imports kubeconfig peers pull status support-bundle top version where`,
  ),
  ...[
    'config check',
    'config from-containerd',
    'config schema',
    'config show',
    'node list',
    'token list',
    'trust rotation',
  ],
].map((name) => `starling ${name}`)
/** These steps of the installer read the host. `copy-cas` writes only to its pod. */
const readingSteps = [
  'starling installer inspect',
  'starling installer copy-cas',
  'starling installer probe-boot',
]

/** The fields of `NodeConfig` that have another name in config.yaml. The others have no key, and tests of their own. */
const keyOfField: Readonly<Record<string, string | undefined>> = {
  auditIntervalMs: 'auditInterval',
  flightPatienceMs: 'flightPatience',
  disableDefaultRegistryEndpoint: 'disable-default-registry-endpoint',
  access: 'private',
  tagModes: 'resolveTags',
  diskLimits: 'keepUsed',
  maxKeptCopies: 'keepUsed',
}
const fieldsWithoutKey = ['registriesText', 'revision']

const quickTier = findSpecs()
  .filter((file) => tierOf(file) === 'quick')
  .map((file) => readSource(file))
  .join('\n')

/** The first arguments of the calls of these forms. */
const testedBy = (forms: string) =>
  new Set(
    Array.from(
      quickTier.matchAll(new RegExp(`^ *(?:${forms})\\(\\s*'([^']+)',`, 'gm')),
      ([, name = '']) => name,
    ),
  )

const reloaded = testedBy('reloads\\w*')
const restarted = testedBy('restarts|startsWith')

interface Section {
  readonly properties?: Readonly<Record<string, Section>>
  readonly required?: readonly string[]
  readonly then?: Section
  readonly else?: Section
}

/** A section in which every key is required counts as one setting. */
function settingsOf(section: Section, path: readonly string[] = []): string[] {
  const children = Object.entries({
    ...section.properties,
    ...section.then?.properties,
    ...section.else?.properties,
  })
  if (children.every(([key]) => section.required?.includes(key))) return [path.join('.')]
  return children.flatMap(([key, child]) => settingsOf(child, [...path, key]))
}

/** A group such as `starling peers` is also a command if it has options. */
function commandsOf(command: Command, name = command.name()): (readonly [string, Command])[] {
  const isRunnable = command.commands.length === 0 || (command.parent !== null && command.options.length > 0)
  return [
    ...(isRunnable ? [[name, command] as const] : []),
    ...command.commands.flatMap((child) => commandsOf(child, `${name} ${child.name()}`)),
  ]
}

/** Also fails for a name that no longer exists, and for one that is both tested and excused. */
function assertCovered(all: readonly string[], tested: Iterable<string>, excused: readonly string[]): void {
  assert.deepEqual([...tested, ...excused].sort(), all.toSorted())
}

it('every setting has a quick test that turns it on and off', () => {
  assertCovered(settingsOf(configJsonSchema as Section), [...reloaded, ...restarted], [])
})

it('every key that reloads is changed on a running node', () => {
  const fields = (['at once', 'registry', 'network'] as const).flatMap(keysByEffect)
  const keys = new Set(
    fields.filter((field) => !fieldsWithoutKey.includes(field)).map((field) => keyOfField[field] ?? field),
  )
  const sectionsOf = (names: Iterable<string>) => new Set(Array.from(names, (name) => name.split('.')[0]))
  assert.deepEqual([...keys.difference(sectionsOf(reloaded))], [])
  // These sections have keys of both kinds.
  assert.deepEqual([...keys.intersection(sectionsOf(restarted))].sort(), ['supervisor', 'trust'])
})

it('every command that changes a node or a cluster has a quick test of that change', () => {
  const context = { write() {}, note() {}, setExitCode() {} }
  const commands = [createProgram(context), createPlugin(context), createInstaller(context)].flatMap(
    (program) => commandsOf(program),
  )
  // spec/tools/guards/commands.spec.ts must run each command with such an option, once with its changes and once without.
  const guarded = commands.filter(([, { options }]) =>
    options.some(({ long }) => long === '--dry-run' || long === '--restart-containerd'),
  )
  const tested = testedBy('changes').union(new Map(guarded))
  assertCovered(
    commands.map(([name]) => name),
    tested,
    // The plugin's `import` and `remove` run its steps.
    [...readingCommands, 'kubectl starling rehearse', ...readingSteps, 'starling plugin'],
  )
})
