import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { ReadyView, StatusView } from '../../lib/base/core/ops-view.ts'
import { isProbeName } from '../../lib/base/core/probe-name.ts'
import { opsGet } from '../support/cluster/ops-client.ts'
import { eventually } from '../support/eventually.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import { type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'

const releases = skipLab === false ? await testedReleases() : []
const waits = { timeoutMs: 60_000 }

/** Waits until the node's test has this result, and its readiness agrees. */
const reports = ({ starling }: LabNode, result: RegExp, { isBypassed = false } = {}) =>
  eventually(async () => {
    const { containerd = [] } = await starling.ops<StatusView>('status')
    assert.match(containerd.find(({ what }) => what === 'test pull')?.detail ?? '', result)
    const { passedBy = '' } = JSON.parse((await opsGet(starling.opsSocket, '/readyz')).body) as ReadyView
    return assert.match(passedBy, isBypassed ? result : /^$/) ?? true
  }, waits)

describe("a node that cannot read containerd's configuration", { skip: skipLab }, () => {
  for (const release of releases)
    it(`tests after each restart whether containerd ${release.series} reaches the mirror`, {
      skip: release.skip,
    }, async () => {
      await using lab = await startLab({ nodes: 1, cri: true, mirrors: [registry], releaseOf: () => release })
      const node = lab.node(0)
      const { containerd, starling } = node
      const certsDir = join(starling.dir, 'certs.d')
      const original = await readFile(containerd.configFile, 'utf8')
      await reports(node, /reaches/)

      await writeFile(containerd.configFile, original.replace(/(?<=config_path = ["'])[^"']*/g, '$&-other'))
      await containerd.restart()
      await reports(node, /ignored/, { isBypassed: true })

      // Containerd now reads the files, but they name a CA that is not the mirror's.
      const [dir = ''] = (await readdir(certsDir)).filter((name) => name.startsWith('upstream.test'))
      const file = join(certsDir, dir, 'hosts.toml')
      const hosts = await readFile(file, 'utf8')
      await writeFile(file, hosts.replaceAll(/^ *ca = .*$/gm, ''))
      await writeFile(containerd.configFile, original)
      await containerd.restart()
      await reports(node, /failed: .*x509: /, { isBypassed: true })

      await writeFile(file, hosts)
      await reports(node, /reaches/)
      assert.deepEqual((await readdir(certsDir)).filter(isProbeName), [])
      assert.equal((await containerd.ctr('images', 'ls', '-q')).trim(), '')
    })

  it('stays ready if containerd has no CRI', { skip: beyondGate }, async () => {
    await using lab = await startLab({ nodes: 1 })
    await reports(lab.node(0), /does not serve CRI/)
  })
})
