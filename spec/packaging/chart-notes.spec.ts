import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { findOrFetch } from '../support/conda-programs.ts'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'

const helm = await findOrFetch('helm')
const chart = join(projectDir, 'deploy', 'helm', 'starling')
const given = ['--set', 'image.repository=starling,trust.existingSecret=starling-authority']

describe('an installation of the Helm chart', { skip: 'missing' in helm && helm.missing }, () => {
  const run = (...args: string[]) => runToEnd('path' in helm ? helm.path : 'helm', args)

  it('prints notes that fit on one screen, with the next command and links that exist', async () => {
    const words = ['install', 'starling', chart, '--namespace', 'starling', '--dry-run=client', ...given]
    const wordiest = ['--set', 'startupTaint=true,podMonitor.enabled=true,prometheusRule.enabled=true']
    const notes = (await run(...words, ...wordiest)).stdout.split('\nNOTES:\n')[1] ?? ''
    assert.match(notes, /kubectl rollout status -n starling daemonset\/starling --timeout=5m\n/)
    // Helm prints eight lines of its own before them.
    const lines = notes.trimEnd().split('\n')
    assert.ok(lines.length <= 16 && lines.every(({ length }) => length <= 100), notes)
    const links = [...notes.matchAll(/(docs\/\S+\.md)#([\w-]+)/g)]
    assert.ok(links.length > 0)
    for (const [, page = '', anchor = ''] of links) {
      const heading = new RegExp(`^#+ ${anchor.replaceAll('-', '\\W+')}$`, 'im')
      assert.match(readFileSync(join(projectDir, page), 'utf8'), heading)
    }
  })

  it("warns if the plain listener knows no registry's endpoints", async () => {
    const warns = async (...args: string[]) =>
      (await run('install', 'starling', chart, '--dry-run=client', ...given, ...args)).stdout.includes(
        'WARNING',
      )
    const listener = '--set=containerd.manageHosts=false,ports.plain=5004'
    assert.deepEqual(
      [await warns(listener), await warns(`--values=${chart}/presets/gke.yaml`)],
      [true, false],
    )
  })
})
