import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { hostsDiff } from '../../../lib/tools/cli/hosts-diff.ts'

const mark = 'hunter2'

const foreign = `server = "https://me:${mark}@registry.test" # not ${mark}
# Authorization = "Basic ${mark}"
skip_verify = true
[host."https://m.test"]
  capabilities = ["pull", "resolve"]
  client = [["/a.crt", "/a.key"]]
  header = {Authorization = "Basic ${mark}"}
  dial_timeout = "3s"
[host."https://m.test".rewrite]
  "^(.*)$" = "prefix/$1"
[host."https://m.test".header] # ${mark}
  Authorization = "Basic ${mark}"
  'x-token' = ["${mark}", "${mark}"]
  server = "${mark}"
  x-list = [
    "${mark}",
    ["${mark}"],
    "${mark}"]
  x-long = """
${mark}
ca = "${mark}"
"""
[host."https://n.test"]
header.Authorization = ["${mark}"]
${mark}
[host."https://p.test/v2?token=${mark}"]
[host.'https://me:${mark}@o.test'.'header']
Cookie="${mark}"
`

describe('a hosts.toml diff', () => {
  it('shows host settings and redacts header values in every TOML syntax', () => {
    const shown = hostsDiff('hosts.toml', foreign, undefined)
    assert(!shown.includes(mark), shown)
    for (const line of [
      '-server = "https://…@registry.test"',
      '-skip_verify = true',
      '-  capabilities = ["pull", "resolve"]',
      '-  client = [["/a.crt", "/a.key"]]',
      '-  header = …',
      '-  dial_timeout = "3s"',
      '-  "^(.*)$" = "prefix/$1"',
      '-[host."https://m.test".header]',
      '-  Authorization = …',
      '-header.Authorization = …',
      '-Cookie = …',
      '-[host."https://p.test/v2?…"]',
    ])
      assert(shown.split('\n').includes(line), `${line} is not in\n${shown}`)
  })

  it('shows that a password changed without revealing either value', () => {
    const [before = '', after = ''] = ['a', 'b'].map(
      (word) => `[header]\n  Authorization = "Basic ${word}"\n`,
    )
    assert.equal(
      hostsDiff('hosts.toml', before, after),
      '--- hosts.toml\n+++ hosts.toml\n [header]\n-  Authorization = …\n+  Authorization = …\n',
    )
  })
})
