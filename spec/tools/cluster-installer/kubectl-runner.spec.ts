import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { ignoreKubercDefaults, remainingSettings } from '../../../lib/tools/cluster-installer/kuberc.ts'
import { ClusterTools } from '../../../lib/tools/cluster-installer/tools.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe('a deletion', () => {
  /** `onDelete` may throw. Each later `get` returns `remaining`. */
  function kubectlWith(t: TestContext, remaining: object | '', onDelete = (_: readonly string[]) => {}) {
    const tools = new ClusterTools('starling', { options: [], files: [] })
    const deletions: (readonly string[])[] = []
    t.mock.method(tools, 'kubectl', async (args: readonly string[]) => {
      if (args[0] === 'get') return remaining && JSON.stringify(remaining)
      deletions.push(args)
      onDelete(args)
      return ''
    })
    return { tools, deletions }
  }
  const ending = { metadata: { name: 'ending', deletionTimestamp: '2027-01-01T00:00:00Z' } }
  const keys = { metadata: { name: 'keys' } }

  it('fails if an object remains although kubectl has succeeded', async (t) => {
    for (const remaining of [keys, { items: [ending, keys] }])
      await assert.rejects(kubectlWith(t, remaining).tools.delete('secret', ['ending', 'keys']), {
        code: 'INSTALL_FAILED',
        message: /secret keys /,
      })
  })

  it('succeeds without a prompt if each object is gone or terminating', async (t) => {
    for (const remaining of ['', { items: [] }, ending] as const) {
      const { tools, deletions } = kubectlWith(t, remaining)
      await tools.delete('pod', ['ending'], '--wait=false')
      assert.deepEqual(
        deletions.map((args) => args.includes('--interactive=false')),
        [true],
      )
    }
  })

  it('works with a kubectl that has no --interactive', async (t) => {
    const { tools, deletions } = kubectlWith(t, '', (args) => {
      if (args.includes('--interactive=false'))
        throw new StarlingError('INSTALL_FAILED', 'kubectl: unknown flag: --interactive')
    })
    await tools.delete('secret', ['keys'])
    assert.deepEqual(deletions.at(-1), ['delete', 'secret', 'keys', '--ignore-not-found'])
  })

  it('is not repeated after another error', async (t) => {
    const { tools, deletions } = kubectlWith(t, '', () => assert.fail('forbidden'))
    await assert.rejects(tools.delete('secret', ['keys']), /forbidden/)
    assert.equal(deletions.length, 1)
  })
})

describe('a kuberc', () => {
  const policy = { kind: 'Preference', credentialPluginPolicy: 'DenyAll' }
  const text = `${JSON.stringify({ ...policy, defaults: [] })}\n---\nkind: Preference\noverrides: []\n`

  it('loses the defaults of each document, and keeps its other settings', () => {
    const documents = parseAllDocuments(remainingSettings(text) ?? '').map((document) => document.toJS())
    assert.deepEqual(documents, [policy, { kind: 'Preference' }])
  })

  it('is left to kubectl if it is invalid', () => {
    assert.equal(remainingSettings('defaults: []\nkind: "open'), undefined)
  })

  it('is turned off if it has only defaults and aliases', async () => {
    await using dir = await tempFolder()
    const file = join(dir.path, 'kuberc')
    await writeFile(file, '{apiVersion: v1beta1, kind: Preference, defaults: [], aliases: []}')
    await using setup = await ignoreKubercDefaults([`--kuberc=${file}`], {})
    assert.deepEqual([setup.options, setup.env], [[], { KUBERC: 'off' }])
  })

  it('is replaced for one run, whether an option or a variable names it', async () => {
    await using dir = await tempFolder()
    const file = join(dir.path, 'kuberc')
    await writeFile(file, text)
    for (const [options, KUBERC] of [
      [[`--kuberc=${file}`], '/absent'],
      [[], file],
    ] as const) {
      const setup = await ignoreKubercDefaults(['--as=me', ...options], { KUBERC })
      const copy = setup.env.KUBERC ?? ''
      assert.deepEqual([setup.options, await readFile(copy, 'utf8')], [['--as=me'], remainingSettings(text)])
      await setup[Symbol.asyncDispose]()
      assert.equal(existsSync(copy), false)
    }
    for (const [options, KUBERC] of [
      [[`--kuberc=${file}`], 'off'],
      [['--kuberc=/absent'], file],
    ] as const) {
      await using setup = await ignoreKubercDefaults(options, { KUBERC })
      assert.deepEqual([setup.options, setup.env], [options, {}])
    }
  })
})
