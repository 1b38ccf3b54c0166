import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { readConfig } from '../../../lib/base/config/config-files.ts'
import { createSettingsWatcher, type SettingsWatcher } from '../../../lib/base/config/settings-watcher.ts'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { SettingsSet } from '../../../lib/base/core/settings.ts'
import { createValue } from '../../../lib/base/core/value.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'

describe('settings of registries.yaml', () => {
  let dir = ''
  let file = ''
  let settings: SettingsWatcher
  const log = recordingLog()
  const metrics = recordingMetrics()
  const heard: SettingsSet[] = []

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'starling-mirrors-'))
    file = join(dir, 'registries.yaml')
    heard.length = 0
    settings = createSettingsWatcher({
      config: parseConfig('registries: registries.yaml', 'c.yaml', { hostname: 'h', folder: dir }),
      log,
      metrics,
    })
    settings.subscribe((next) => void heard.push(next))
  })
  afterEach(async () => {
    await settings.stop()
    await rm(dir, { recursive: true, force: true })
  })

  async function put(text: string): Promise<void> {
    await writeFile(`${file}.new`, text)
    await rename(`${file}.new`, file)
  }

  it('mirror nothing without a file, and update when it appears', async () => {
    await settings.start()
    assert.deepEqual(settings.current().mirrors, { names: [], wildcard: false })
    await put('mirrors:\n  docker.io:\n')
    await eventually(() => heard.length === 1)
    assert.deepEqual(settings.current().mirrors.names, ['docker.io'])
  })

  it('skip invalid entries and report their positions', async () => {
    await put('mirrors:\n  docker.io:\n    endpoint: ["http://a.test:99999"]\n    rewrite: {"(": "x"}\n')
    await settings.start()
    assert.deepEqual(settings.current().mirrors.names, ['docker.io'])
    const [endpoint, rewrite] = settings.warnings()
    assert.match(endpoint ?? '', /registries\.yaml:3:\d+: the endpoint .*is ignored/)
    assert.match(rewrite ?? '', /registries\.yaml:4:\d+: the rewrite "\(" is ignored/)
    await put('mirrors:\n  docker.io:\n')
    await eventually(() => settings.warnings().length === 0)
  })

  it('are kept while the file is invalid, which status, log and metric report', async () => {
    await put('mirrors:\n  docker.io:\n')
    await settings.start()
    await put('mirrors: [\n')
    const problem = await eventually(() => settings.problem())
    assert.match(problem, /registries\.yaml:\d+:\d+: /)
    assert.deepEqual(settings.current().mirrors.names, ['docker.io'])
    assert.ok(log.lines.some((line) => line.level === 'error'))
    assert.ok((metrics.counts.get('starling_reload_failures_total') ?? 0) > 0)
    await put('mirrors:\n  docker.io:\n  quay.io:\n')
    await eventually(() => settings.problem() === undefined)
    assert.deepEqual(settings.current().mirrors.names, ['docker.io', 'quay.io'])
  })

  it('fail to load at startup if the file is invalid', async () => {
    await put('mirrors: 5\n')
    await assert.rejects(settings.start(), { code: 'REGISTRIES_INVALID' })
  })

  it('do not notify subscribers if the meaning of the file is unchanged', async () => {
    await put('mirrors:\n  docker.io:\n')
    await settings.start()
    await put('mirrors:\n  docker.io: {}\n# a comment\n')
    await put('mirrors:\n  docker.io: {}\n  quay.io:\n')
    await eventually(() => heard.length > 0)
    assert.deepEqual(
      heard.map((set) => set.mirrors.names.length),
      [2],
    )
  })

  it('reload independently of the certificates if either is invalid', async () => {
    const certificate = join(dir, 'serving.crt')
    await put('mirrors:\n  docker.io:\n')
    await writeFile(certificate, 'old')
    const config = parseConfig('registries: registries.yaml\ntrust: {dir: .}', 'c.yaml', {
      hostname: 'h',
      folder: dir,
    })
    const setOf = (serverCaPem: string) => ({ peerId: 'p', serverCaPem }) as unknown as CredentialSet
    const credentials = createValue(setOf('old'))
    settings = createSettingsWatcher({
      config,
      credentials,
      loadCredentials: async ({ trust }) => {
        const text = await readFile(trust.servingCert, 'utf8')
        if (text === 'bad') throw new Error('the certificate is bad')
        return setOf(text)
      },
      log,
      metrics,
    })
    await settings.start()
    await put('mirrors: [\n')
    await writeFile(certificate, 'new')
    await settings.reload()
    assert.equal(credentials.current().serverCaPem, 'new')
    assert.match(settings.problem() ?? '', /registries\.yaml/)
    await put('mirrors:\n  quay.io:\n')
    await writeFile(certificate, 'bad')
    await settings.reload()
    assert.deepEqual(settings.current().mirrors.names, ['quay.io'])
    assert.deepEqual(
      [credentials.current().serverCaPem, settings.problem()],
      ['new', 'the certificate is bad'],
    )
  })

  it('include a change that is saved while the previous one is applied', async () => {
    await settings.start()
    const unsubscribe = settings.subscribe(() => {
      unsubscribe()
      writeFileSync(file, 'mirrors:\n  quay.io:\n')
    })
    await put('mirrors:\n  docker.io:\n')
    await settings.reload()
    await settings.reload()
    assert.deepEqual(settings.current().mirrors.names, ['quay.io'])
  })

  for (const [outcome, text, names] of [
    ['include a change that is saved during startup', 'registries: other.yaml\n', ['quay.io']],
    ["keep the caller's configuration while the file is unchanged", 'registries: unused.yaml\n', []],
  ] as const)
    it(outcome, async () => {
      const configFile = join(dir, 'config.yaml')
      await writeFile(join(dir, 'other.yaml'), 'mirrors:\n  quay.io:\n')
      await writeFile(join(dir, 'unused.yaml'), 'mirrors:\n  docker.io:\n')
      await writeFile(configFile, 'registries: unused.yaml\n')
      const savedConfig = await readConfig(configFile)
      const config = { ...savedConfig, registries: file }
      await writeFile(configFile, text)
      settings = createSettingsWatcher({ config, savedConfig, configFile, log, metrics })
      await settings.start()
      await settings.reload()
      assert.deepEqual(settings.current().mirrors.names, names)
    })

  it('applies a rejected configuration once the file that it names is corrected', async () => {
    const [configFile, named] = [join(dir, 'config.yaml'), join(dir, 'other.yaml')]
    await writeFile(configFile, 'registries: registries.yaml\n')
    settings = createSettingsWatcher({ config: await readConfig(configFile), configFile, log, metrics })
    await settings.start()
    await writeFile(named, 'mirrors: [\n')
    await writeFile(configFile, 'registries: other.yaml\n')
    await settings.reload()
    assert.match(settings.problem() ?? '', /other\.yaml/)
    await writeFile(named, 'mirrors:\n  quay.io:\n')
    await eventually(() => settings?.problem() === undefined)
    assert.deepEqual(settings.current().mirrors.names, ['quay.io'])
  })
})
