// Runs alone: it adds an address to the host, for which a node of another file would renew its certificate.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { namespaceNetwork, skipWithoutNamespaces } from '../../support/cluster/namespaces.ts'
import { runToEnd } from '../../support/processes.ts'

const address = 'fe80::5'

test('link-local addresses with a zone work for listening, dialing and recognizing hosts', {
  skip: skipWithoutNamespaces(),
}, async () => {
  await using network = await namespaceNetwork(1)
  const run = (file: string, ...args: string[]) => {
    const [program, ...rest] = network.commandFor(0, file, args)
    return runToEnd(program, rest, { timeoutMs: 30_000 })
  }
  await run('ip', 'address', 'add', `${address}/64`, 'dev', 'eth0', 'nodad')
  const script = join(import.meta.dirname, 'link-local-child.ts')
  const { stdout, stderr } = await run(process.execPath, script, `${address}%eth0`)
  assert.equal(stdout, `0 refused, bound to ${address}%eth0\n`, stderr)
})
