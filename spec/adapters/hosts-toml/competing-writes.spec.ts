import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CompetingWrites } from '../../../lib/adapters/hosts-toml/competing-writes.ts'
import { withOriginals } from '../../../lib/adapters/hosts-toml/hosts-originals.ts'
import { renderContent } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { parseToml } from '../../../lib/adapters/hosts-toml/toml-overlay.ts'
import { headerOf } from './k3s-model.ts'

const mirrorUrl = 'https://127.0.0.1:5002'
const own = (ca = 'old.crt') => `server = ""\n[host."https://cache.test"]\nca = "${ca}"\n`
const minutes = 60_000

function generate(base: string): string {
  const mirror = { ca: 'hosts.toml', dial_timeout: '1s' }
  const host = { [mirrorUrl]: mirror, ...Object(parseToml(base)?.host), [`${mirrorUrl}/after`]: mirror }
  return renderContent({ server: '', host }, 'file', { base, mirrorUrl, record: { directory: 'r.test' } })
}

/** A node whose updates turn each file that it finds into a generated one. */
function startNode(certsDir = '/certs.d') {
  const writes = new CompetingWrites()
  const node = {
    nowMs: 0,
    settings: {},
    codes: () => writes.problems(node.nowMs).map(({ code }) => code),
    /** @param text undefined if the directory is missing */
    finds(text: string | undefined, afterMs = 2_000) {
      node.nowMs += afterMs
      const found = (text?: string) =>
        text === undefined
          ? []
          : withOriginals([{ folder: 'r.test', hosts: { text, modifiedMs: 0, changedMs: 0 } }], false)
      const [state] = found(text)
      for (const current of [found(text), found(generate(state?.original?.text ?? ''))]) {
        writes.observe(certsDir, current, node.settings, node.nowMs)
        writes.updated(['r.test'])
      }
      return node.codes()
    },
  }
  return node
}

describe('a discarded edit', () => {
  const generated = generate(own())
  const lastCa = /^ca = .*(?![\s\S]*^ca = )/m
  const edits = {
    'a replaced last match': generated.replace(lastCa, 'ca = "new.crt"'),
    'a changed value that keeps its mark': generated.replace('"1s"', '"9s"'),
    'a deleted line': generated.replace(/^dial_timeout.*\n/m, ''),
    'a replaced last match beside an edit that stays': `${generated.replace(lastCa, 'ca = "new.crt"')}# Note\n`,
  }
  for (const [name, edited] of Object.entries(edits))
    it(`is reported after ${name}, until the operator's lines change`, () => {
      const node = startNode()
      assert.deepEqual([node.finds(own()), node.finds(edited)], [[], ['HOSTS_EDIT_DISCARDED']])
      node.nowMs += 1e9
      assert.deepEqual([node.codes(), node.finds(generate(own('new.crt')))], [['HOSTS_EDIT_DISCARDED'], []])
    })

  it('is no longer reported after a change of registries.yaml', () => {
    const node = startNode()
    node.finds(edits['a deleted line'])
    node.settings = { mirrors: {} }
    assert.deepEqual(node.finds(generated), [])
  })

  it("is not reported if the operator's own line has the edit", () => {
    for (const pattern of [/^ca = "old.*/m, /^ca = .*/gm])
      assert.deepEqual(startNode().finds(generated.replace(pattern, 'ca = "new.crt"')), [])
  })
})

describe('a file that keeps being replaced', () => {
  for (const intervalMs of [2_000, 30 * minutes])
    it(`is reported while a program repeats it every ${intervalMs} ms`, () => {
      const node = startNode()
      const reports = [0, 1, 2].map((run) => node.finds(`# Run ${run}\n${own()}`, intervalMs))
      assert.deepEqual(reports, [[], [], ['HOSTS_REPLACED']])
      node.nowMs += intervalMs
      assert.deepEqual(node.codes(), ['HOSTS_REPLACED'])
      node.nowMs += 2 * intervalMs + minutes
      assert.deepEqual(node.codes(), [])
    })

  it('is reported if a program keeps deleting its directory', () => {
    const node = startNode()
    assert.deepEqual([0, 1, 2].map(() => node.finds(undefined)).at(-1), ['HOSTS_REPLACED'])
  })

  it('is reported with new settings each time only if that is frequent', () => {
    const after = (intervalMs: number) => {
      const node = startNode()
      return Array.from({ length: 12 }, (_, run) => node.finds(own(`${run}.crt`), intervalMs)).at(-1)
    }
    assert.deepEqual([after(2_000), after(60 * minutes)], [['HOSTS_REPLACED'], []])
  })

  it('is not reported if K3s restarts', () => {
    const node = startNode('/var/lib/rancher/k3s/agent/etc/containerd/certs.d')
    for (const text of [`${headerOf('k3s')}\n${own()}`, undefined])
      assert.deepEqual(
        [0, 1, 2].flatMap(() => node.finds(text)),
        [],
      )
  })
})
