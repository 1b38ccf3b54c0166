import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createOpsServer } from '../../../lib/node/ops/server.ts'
import { fitWidths, renderTable, wrapWords } from '../../../lib/tools/cli/table.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { skipWithout } from '../../support/requirements.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { onTerminal, terminalColumns } from './on-terminal.ts'
import { runCli } from './run-cli.ts'

const long = 'registry.example.com/a/rather/long/name/of/an/image:1.2.3'
const table = [
  ['REFERENCE', 'SINCE', 'HELD BY'],
  [long, '2026-01-01T00:00:00.000Z', Array.from({ length: 9 }, (_, index) => `node-${index}`).join(',')],
]

const escapeSign = '\u001b'

const longest = (text: string) => Math.max(...text.split('\n').map((line) => line.length))

describe('a table', () => {
  it('is not truncated without a width limit', () => {
    const text = renderTable(table, { width: Number.POSITIVE_INFINITY })
    for (const cell of table[1] ?? []) assert.ok(text.includes(cell), cell)
  })

  it('truncates the widest column first and preserves timestamps and numbers', () => {
    const wide = renderTable(table, { width: 120 })
    assert.ok(longest(wide) <= 120)
    assert.ok(wide.includes(long))
    assert.match(wide, /2026-01-01T00:00:00\.000Z {2}node-0,node-1,.*…$/m)
    const narrow = renderTable(table, { width: 80 })
    assert.equal(longest(narrow), 80)
    assert.match(narrow, /^….*\/image:1\.2\.3 {2}2026-01-01T00:00:00\.000Z {2}node-0.*…$/m)
  })

  it('hides and names trailing columns if truncation is not enough', () => {
    assert.deepEqual(fitWidths([10, 24, 24, 24], 40), [10, 24])
    assert.match(renderTable(table, { width: 52 }), /^REFERENCE +SINCE\n.*\n\(hidden columns: held by; /)
    assert.deepEqual(fitWidths([50], 20), [20])
  })

  it('wraps a text column instead of truncating it', () => {
    const detail = 'certs.d is not in step, 2 files would change; run starling configure'
    const text = renderTable(
      [
        ['WHAT', 'DETAIL'],
        ['hosts.toml', detail],
      ],
      { width: 50, wrap: true },
    )
    assert.ok(longest(text) <= 50)
    assert.equal(
      text
        .split('\n')
        .slice(1)
        .map((line) => line.slice(12))
        .join(' ')
        .trim(),
      detail,
    )
    assert.deepEqual(wrapWords('a word-that-is-longer b', 6), ['a', 'word-that-is-longer', 'b'])
    const command = "kubectl starling install --set 'a={b,c}' -n d;"
    assert.deepEqual(wrapWords(`run ${command} then wait`, 6), ['run', command, 'then', 'wait'])
  })

  it('moves a text column below its row on a narrow terminal', () => {
    const why = 'no live node of the cluster has it, and the registry is asked'
    const rows = [
      ['STARTED', 'IMAGE', 'FROM', 'WHY'],
      ['2026-01-01T00:00:00.000Z', 'registry.test/team/app:1', 'the registry', why],
    ]
    assert.equal(
      renderTable(rows, { width: 60, wrap: true }),
      `STARTED                   IMAGE
2026-01-01T00:00:00.000Z  registry.test/team/app:1
    from  the registry
    why   no live node of the cluster has it, and the
          registry is asked
`,
    )
  })
})

describe('on a terminal', { skip: skipWithout('script') }, () => {
  it('tables fit the terminal width, but are not truncated in a pipe', async () => {
    await using folder = await tempFolder('table')
    const socket = join(folder.path, 'ops.sock')
    const server = createOpsServer({ view: fakeNodeView(), socket, log: recordingLog() })
    await server.start()
    try {
      const shown = await onTerminal(['peers', '--socket', socket])
      assert.match(shown, /^node-1\* +alive .*$/m)
      assert.ok(longest(shown) <= terminalColumns, shown)
      const { stdout } = await runCli('peers', '--socket', socket)
      assert.match(stdout, /^node-1\* .*12D3KooWtest$/m)
    } finally {
      await server.stop()
    }
  })

  it('verdicts have colours, but not with NO_COLOR or TERM=dumb', async () => {
    await using folder = await tempFolder('colour')
    const config = join(folder.path, 'node.yaml')
    await writeFile(
      config,
      `dataDir: data
registries: registries.yaml
certsDir: certs.d
registry: {listen: '127.0.15.1:23401'}
p2p: {listen: '127.0.15.1:23402'}
store: {type: oci-layout, path: store}
ops: {socket: ops.sock}
`,
    )
    const check = ['check', '--config', config]
    const [shown, ...plain] = await Promise.all([
      onTerminal(check),
      onTerminal(check, { NO_COLOR: '1' }),
      onTerminal(check, { TERM: 'dumb' }),
    ])
    assert.ok(shown.includes(`${escapeSign}[33mwarning${escapeSign}[39m`), shown)
    for (const text of plain) {
      assert.match(text, /other nodes +warning /)
      assert.ok(!text.includes(`${escapeSign}[3`), text)
    }
  })
})
