import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { globSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { stateFiles } from '../../../lib/tools/host-installer/data-files.ts'
import { codeBlocks } from '../../support/manual.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const standaloneOnly = ['cluster.json', 'installed.json', 'node-password']
const ofStarling = [
  ...stateFiles.filter((name) => !standaloneOnly.includes(name)),
  ...['catalog.new', 'lock', 'issued', 'issued.d/1/psk', 'import/state.json', 'chunk-maps/copy'],
]
const ofOperator = ['backup.tgz', 'catalog.tar', 'images/app.tar', 'import/app.tar', 'own/app.tar']

for (const [page, heading] of [
  ['docs/install/helm.md', "Delete the nodes' data"],
  ['docs/kubernetes/uninstall.md', 'Clean up a node manually'],
] as const)
  it(`the commands in ${page} delete each of Starling's files, and none of the operator's`, async () => {
    await using dir = await tempFolder('manual')
    const [data, block] = [join(dir.path, 'data'), codeBlocks(page, 'sh', heading).join('')]
    const rest = /^ {2}cd \S+( .*\n(?: {2}.*\n)+)/m.exec(block)?.[1] ?? assert.fail(block)
    const run = () => execFileSync('sh', ['-euc', `cd ${data}${rest}`], { cwd: dir.path })
    const files = () =>
      globSync('**', { cwd: dir.path, withFileTypes: true })
        .flatMap((entry) => (entry.isFile() ? join(entry.parentPath, entry.name) : []))
        .sort()

    // A node without the directory must not lose files of the same names elsewhere.
    writeFileSync(join(dir.path, 'members'), '')
    run()
    for (const path of [...ofStarling, ...ofOperator]) {
      mkdirSync(dirname(join(data, path)), { recursive: true })
      writeFileSync(join(data, path), '')
    }
    run()
    assert.deepEqual(files(), [...ofOperator.map((path) => join(data, path)), join(dir.path, 'members')])
  })
