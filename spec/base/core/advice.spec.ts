import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Ajv } from 'ajv'
import type { Command } from 'commander'
import { parse } from 'yaml'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { advice, adviseFor, commandPattern } from '../../../lib/base/core/advice.ts'
import { problemCatalog } from '../../../lib/base/core/problems.ts'
import { createProgram } from '../../../lib/tools/cli/main.ts'
import { createPlugin } from '../../../lib/tools/cli/plugin/program.ts'
import { pluginCommands } from '../../../lib/tools/cli/plugin-commands.ts'
import { projectDir } from '../../support/project.ts'

const read = (path: string) => readFileSync(join(projectDir, path), 'utf8')
const configOf = (document: unknown) =>
  parseConfig(JSON.stringify(document), '/srv/node.yaml', { hostname: 'node-1' })
const ajv = new Ajv({ strict: false, unicodeRegExp: false, allErrors: true, code: { optimize: false } })
const validateValues = ajv.compile(JSON.parse(read('deploy/helm/starling/values.schema.json')))
const sources = globSync('lib/**/*.ts', { cwd: projectDir }).map((path) => ({ path, text: read(path) }))

const nested = (path: string, value: unknown) =>
  path.split(/(?<!\\)\./).reduceRight((inner, key) => ({ [key.replaceAll('\\', '')]: inner }), value)

/** Parses a command line without running it. */
function assertParses(create: typeof createProgram, words: readonly string[]): void {
  const program = create({ write() {}, note() {}, setExitCode() {} })
  const disarm = (command: Command): void => command.action(() => {}).commands.forEach(disarm)
  program.commands.forEach(disarm)
  program.parse(
    words.filter((word) => word !== '--help'),
    { from: 'user' },
  )
}

function assertPluginAccepts(line: string): void {
  assert.match(line, / -n mirror\b/)
  const words = line
    .replaceAll(/ (?:-n|--node) \S+|'/g, '')
    .trim()
    .split(' ')
    .slice(2)
  const [name = ''] = words
  const [runner] = pluginCommands.get(name) ?? []
  assert.ok(runner, `the plugin has no command ${name}`)
  assertParses(runner === 'plugin' ? createPlugin : createProgram, words)
  for (const [, path = '', text = ''] of line.matchAll(/--set\S* '?([a-z][^=]*)=([^\s']*)/g)) {
    const value = parse(text.replace(/^\{(.+)\}$/, '[$1]'))
    if (value === null) assertChartHas(path)
    else assert.ok(validateValues(nested(path, value)), ajv.errorsText(validateValues.errors))
  }
}

function assertChartHas(path: string): void {
  validateValues(nested(path, {}))
  assert.ok(!validateValues.errors?.some(({ keyword }) => keyword === 'additionalProperties'), path)
}

function assertWorksInPod(fix: string): void {
  assert.doesNotMatch(fix, /systemctl|\.yaml/)
  for (const line of fix.match(commandPattern) ?? []) {
    if (line.startsWith('kubectl starling')) assertPluginAccepts(line)
    else if (!line.startsWith('kubectl')) assert.match(fix, /^On a server/)
  }
  for (const [, path = ''] of fix.matchAll(/chart value ([\w.-]+)/g)) assertChartHas(path)
}

function assertWorksOnHost(fix: string): void {
  assert.doesNotMatch(fix, /chart value|--set/)
  for (const line of fix.match(commandPattern) ?? [])
    if (line.startsWith('starling')) assertParses(createProgram, line.trim().split(' ').slice(1))
  for (const [, key = '', value = ''] of fix.matchAll(/\bset (\S+) to (\S+)/gi)) {
    assert.match(fix, / in (?:\/srv\/node\.yaml|the affected node's configuration file)/)
    configOf(nested(key, parse(value)))
  }
  for (const [, key] of fix.matchAll(/(?<! to )(?<= |^)(\S+) in \/srv\/node\.yaml/g))
    assertChartHas(`config.${key}`)
  for (const [, entry] of fix.matchAll(/add (.*) under mirrors/g))
    parseRegistries(`mirrors: {${entry}}`, 'r.yaml')
}

const catalogFixes = () => Object.values(problemCatalog).flatMap(({ fix, fixOn }) => [fix, fixOn('node-2')])

/** Repeats the calls in lib, with an example for each variable. */
function fixesInSources(): string[] {
  const calls = sources.flatMap(({ path, text }) =>
    path.endsWith('core/advice.ts')
      ? []
      : [...text.matchAll(/advice\.(command|plugin|key|set)\(\s*('.*?'|`.*?`|\{[^}()]*\})[,)]/g)],
  )
  assert.ok(calls.length > 50)
  return calls.map(([, name, argument = '']) =>
    name === 'set'
      ? advice.set(
          parse(argument.replaceAll(/: (?!true|false|null)[a-z]\w*/g, ': /a').replace(/\[.+\]/, '[r.test]')),
        )
      : advice[name as 'command'](
          argument
            .slice(1, -1)
            .replace(/\$\{option\}/, '--yes')
            .replaceAll(/\$\{.*?\}/g, '/a'),
        ),
  )
}

function assertAll(fixes: readonly string[], check: (fix: string) => void): void {
  for (const fix of new Set(fixes)) assert.doesNotThrow(() => check(fix), Error, fix)
}

describe('the commands and settings in fixes', () => {
  const others = () => [advice.mirror('r.test:5000'), advice.publish('r.test/a')]

  it('are accepted by the plugin and the chart', () => {
    for (const manageHosts of [true, false]) {
      adviseFor({ namespace: 'mirror', config: configOf({ manageHosts }) })
      assertAll(catalogFixes(), assertWorksInPod)
    }
    // Only a host can edit containerd's configuration.
    const fixes = fixesInSources().filter((fix) => !fix.includes('configure --containerd'))
    assertAll([...fixes, ...others()], assertWorksInPod)
  })

  it('are accepted by the command line and the files of a host', () => {
    adviseFor({ configFile: '/srv/node.yaml', config: configOf({}) })
    const fixes = fixesInSources().filter(
      (fix) => !/^kubectl|resources\.|^ports\.|hostCAs|extraEnv/.test(fix),
    )
    assertAll([...catalogFixes(), ...fixes, ...others()], assertWorksOnHost)
  })

  it("name this host's files only for its own problems", () => {
    adviseFor({ configFile: '/srv/node.yaml', config: configOf({ registries: '/srv/registries.yaml' }) })
    for (const { fixOn } of Object.values(problemCatalog)) assert.doesNotMatch(fixOn('node-2'), / in \/srv\//)
    assert.match(problemCatalog.STORE_UNAVAILABLE.fixOn('node-1'), / in \/srv\/node\.yaml/)
    assert.match(problemCatalog.SHARING_OFF.fix, / in \/srv\/registries\.yaml/)
  })

  it('would fail here if they were misspelt', () => {
    adviseFor({ namespace: 'mirror' })
    const mistakes = () => [
      advice.command('where'),
      advice.set({ 'p2p.udp': 'never' }),
      advice.key('p2p.upd'),
    ]
    for (const fix of [
      ...mistakes(),
      'Run starling check',
      advice.command('configure'),
      advice.plugin('install --set transfer.metered=true'),
    ])
      assert.throws(() => assertWorksInPod(fix), Error, fix)
    adviseFor({ configFile: '/srv/node.yaml' })
    for (const fix of [...mistakes(), 'Set p2p.udp to false'])
      assert.throws(() => assertWorksOnHost(fix), Error, fix)
  })

  it('keep the current entries of a list, and name the node that has the problem', () => {
    adviseFor({ namespace: 'starling', config: configOf({ public: { repositories: ['r.test/a'] } }) })
    assert.ok(advice.publish('r.test/b').endsWith("install --set 'public.repositories={r.test/a,r.test/b}'"))
    assert.match(problemCatalog.CHECK_FAILED.fix, /--node node-1$/)
    assert.match(problemCatalog.RESTART_REQUIRED.fixOn('node-2'), /nodeName=node-2$/)
  })

  it('are never written out in code that runs in a pod', () => {
    const literal = new RegExp(
      `^(?!\\s*/?[*/]).*\\b(?:run|see|use):? starling (?:configure|${[...pluginCommands.keys()].join('|')})\\b`,
      'im',
    )
    const hostOnly = /supervisor|host-installer|commands\/(?:un)?install/
    assert.deepEqual(
      sources.filter(({ path, text }) => !hostOnly.test(path) && literal.test(text)).map(({ path }) => path),
      [],
    )
  })
})
