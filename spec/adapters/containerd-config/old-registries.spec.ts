import assert from 'node:assert/strict'
import { it } from 'node:test'
import { stringify } from 'yaml'
import { oldRegistries } from '../../../lib/adapters/containerd-config/old-registries.ts'
import { tomlTable } from '../../../lib/adapters/containerd-config/toml-edit.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'

it("converts containerd's mirrors and TLS settings to registries.yaml, without credentials", () => {
  const registry = '[plugins."io.containerd.grpc.v1.cri".registry'
  const text = `version = 2
${registry}.mirrors."*"]
endpoint = ["https://cache.example.com"]
${registry}.mirrors."docker.io"]
endpoint = ["https://mirror.example.com/hub", "https://registry-1.docker.io"]
${registry}.configs."own.example.com:5000".tls]
ca_file = "/etc/ssl/own.pem"
insecure_skip_verify = false
${registry}.configs."own.example.com:5000".auth]
password = "secret"
`
  const content = tomlTable(text)
  const { mirrors, configs, toTakeOut, toKeep } = oldRegistries([{ path: '/c.toml', content }])
  assert.deepEqual(toTakeOut, [
    `${registry}.mirrors."*"] in /c.toml`,
    `${registry}.mirrors."docker.io"] in /c.toml`,
    `${registry}.configs."own.example.com:5000".tls] in /c.toml`,
  ])
  assert.deepEqual(toKeep, [`${registry}.configs."own.example.com:5000".auth] in /c.toml`])
  const yaml = stringify({ mirrors, configs })
  assert.doesNotMatch(yaml, /secret/)
  const { mirrors: shared, warnings } = parseRegistries(yaml, 'registries.yaml')
  assert.deepEqual([shared.names, shared.wildcard, warnings], [['docker.io'], true, []])
})
