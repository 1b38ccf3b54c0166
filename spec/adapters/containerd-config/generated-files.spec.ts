import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  type ContainerdFacts,
  containerdLines,
} from '../../../lib/adapters/containerd-config/containerd-results.ts'

const k3sDir = '/var/lib/rancher/k3s/agent/etc/containerd'

function adviceFor(what: string, path: string, images: object, more: Partial<ContainerdFacts> = {}): string {
  const files = [{ path, content: { version: 3, plugins: { 'io.containerd.cri.v1.images': images } } }]
  const facts = { files, version: [2, 3], patch: 4, templates: [], certsDir: '/certs', place: 'pod' } as const
  const { detail } =
    containerdLines({ ...facts, ...more }).find((line) => line.what === what) ?? assert.fail(what)
  return detail.slice(detail.indexOf(';'))
}

describe('advice for a generated config.toml', () => {
  const faults = {
    'config_path of CRI': {},
    'unpacked layers': { discard_unpacked_layers: true },
  }
  const sources = {
    [`${k3sDir}/config.toml`]: `${k3sDir}/config-v3.toml.tmpl`,
    '/etc/k0s/containerd.toml': '/etc/k0s/containerd.d',
  }
  for (const [file, source] of Object.entries(sources)) {
    it(`names ${source} instead of the file`, () => {
      for (const place of ['pod', 'machine'] as const)
        for (const [what, images] of Object.entries(faults)) {
          const advice = adviceFor(what, file, images, { place })
          assert.ok(advice.includes(source) && !advice.includes(file), advice)
        }
    })
  }

  it('names an existing template, which a new one would hide', () => {
    const file = `${k3sDir}/config.toml.tmpl`
    const templates = [{ file, usesBase: true, configPath: undefined, discardsLayers: false }]
    assert.ok(
      adviceFor('unpacked layers', `${k3sDir}/config.toml`, faults['unpacked layers'], {
        templates,
      }).includes(file),
    )
  })
})

it("a pod with another config_path suggests the node's setting before the chart's", () => {
  const advice = adviceFor('config_path of CRI', '/etc/containerd/config.toml', {
    registry: { config_path: '/other' },
  })
  assert.match(advice, /config_path = "\/certs".*containerd\.certsDir/)
})
