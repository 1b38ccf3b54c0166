import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { talosFile } from '../../../lib/adapters/containerd-config/containerd-files.ts'
import {
  type ContainerdFacts,
  containerdLines,
} from '../../../lib/adapters/containerd-config/containerd-results.ts'
import { findIgzip } from '../../../lib/adapters/containerd-config/decoder-advice.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const at = (path: string) => ({ files: [{ path, content: { version: 3 } }] })
const node: ContainerdFacts = {
  ...at('/etc/containerd/config.toml'),
  version: [2, 0],
  templates: [],
  certsDir: '/certs',
  place: 'machine',
  igzip: 'missing',
}
const lineOf = (facts: Partial<ContainerdFacts>) =>
  containerdLines({ ...node, ...facts }).find(({ what }) => what === 'gzip decoder')

for (const [title, facts, namesPackage] of [
  ['a host without igzip', {}, true],
  ['a pod, which cannot see the host', { place: 'pod', igzip: 'unknown' }, true],
  ['a host with igzip', { igzip: 'installed' }, false],
  ['containerd 1.7, which cannot use it', { version: [1, 7] }, undefined],
  ['Talos, which has it', at(talosFile), undefined],
  ['a platform that configures containerd', { certsDir: undefined }, undefined],
  ['another CPU', { igzip: undefined }, undefined],
] as const) {
  it(`check ${namesPackage ? 'suggests' : 'does not suggest'} igzip for ${title}`, () => {
    const line = lineOf(facts)
    assert.equal(line?.detail.includes('isal'), namesPackage)
    assert.equal(line?.verdict ?? 'ok', 'ok')
  })
}

it('names the service that runs containerd', () => {
  assert.match(lineOf(at('/var/lib/rancher/rke2/agent/etc/containerd/config.toml'))?.detail ?? '', /RKE2/)
})

it("finds igzip only among a host's own programs, and only on x86-64", async () => {
  await using dir = await tempFolder('programs')
  const dirs = [join(dir.path, 'absent'), dir.path]
  assert.equal(await findIgzip('machine', 'x64', dirs), 'missing')
  await writeFile(join(dir.path, 'igzip'), '', { mode: 0o755 })
  assert.equal(await findIgzip('machine', 'x64', dirs), 'installed')
  assert.equal(await findIgzip('pod', 'x64', dirs), 'unknown')
  assert.equal(await findIgzip('machine', 'arm64', dirs), undefined)
})
