import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { it } from 'node:test'
import { parse } from 'yaml'
import { withBootKey } from '../../../../lib/cluster/trust/boot-keys.ts'
import { keepLayersFunction } from '../../../../lib/tools/cluster-installer/boot/keep-layers.ts'
import { bootScript } from '../../../../lib/tools/cluster-installer/boot/script.ts'
import { tree } from '../../../adapters/hosts-toml/certs-lab.ts'
import { bootKey, bootMachine, k3sCertsDir } from '../../../support/boot-machine.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../../../support/cluster/namespaces.ts'
import { runOrFail } from '../../../support/processes.ts'
import { findProgram, skipWithout } from '../../../support/requirements.ts'

const certsDir = '/etc/containerd/certs.d'
const dockerDir = '/etc/docker/certs.d'
const cache = '[host."https://cache.test"]\n'
const { key: nextKey } = await withBootKey({}, 'full', Date.now())

it('passes ShellCheck, and leaves most of the 16 KB of user data on EC2', {
  skip: skipWithout('shellcheck'),
}, async () => {
  const options = { address: '[::1]:1', key: bootKey, certsDir: "/a b'c", dockerDir }
  const editor = keepLayersFunction.split(/^END$|<<'END'.*/m)[1] ?? ''
  for (const input of [bootScript(options), bootScript({ ...options, rancher: 'rke2' }), editor]) {
    await runOrFail('shellcheck', ['--shell=sh', '--severity=warning', '-'], { input })
    assert.ok(input.length < 6000, `${input.length} bytes`)
  }
})

it("changes nothing when it runs again, and later only the key and the address of an operator's edited file", async (t) => {
  const machine = await bootMachine(t, { [`${certsDir}/harbor.test/hosts.toml`]: cache })
  const [hostsFile, keyFile] = [`${certsDir}/_default/hosts.toml`, `${certsDir}/_default/starling-boot.pem`]
  assert.match(await machine.boot(), /harbor\.test/)
  assert.equal((await stat(machine.at(keyFile))).mode & 0o777, 0o600)
  const state = async () =>
    Object.entries(await tree(machine.at(certsDir))).map(([name, text]) => [
      name,
      name.endsWith('.pem') ? text.replace(/ \S+/, '') : text,
    ])
  const before = await state()
  await machine.boot()
  assert.deepEqual(await state(), before)

  const edited = `${await machine.read(hostsFile)}${cache}`
  await machine.write(hostsFile, edited)
  await machine.boot({ address: '[fd00::5]:5005', key: nextKey })
  assert.equal(await machine.read(hostsFile), edited.replace('127.0.0.1:30505', '[fd00::5]:5005'))
  assert.ok((await machine.read(keyFile)).includes(nextKey.keyPem.trim()))
})

for (const file of [
  `${certsDir}/_default/hosts.toml`,
  `${certsDir}/_default/ca.crt`,
  `${dockerDir}/_default/hosts.toml`,
])
  it(`neither replaces nor hides ${file}`, async (t) => {
    const machine = await bootMachine(t, { [file]: cache })
    const before = await tree(machine.at('/etc'))
    assert.match(await machine.boot({ dockerDir }), /_default/)
    assert.deepEqual(await tree(machine.at('/etc')), before)
  })

it("does not hide the registries in Docker's directory", async (t) => {
  const machine = await bootMachine(t, { [`${dockerDir}/harbor.test/ca.crt`]: '' })
  for (const _ of [1, 2]) await machine.boot({ dockerDir })
  assert.equal(existsSync(machine.at(certsDir)), false)
  assert.deepEqual(await readdir(machine.at(dockerDir)), ['_default', 'harbor.test'])
})

for (const program of ['mkdir', 'cat', 'mv'])
  it(`succeeds without leaving a partial entry if ${program} fails`, async (t) => {
    const machine = await bootMachine(t, { [`${certsDir}/harbor.test/hosts.toml`]: cache })
    const before = await tree(machine.at('/etc'))
    await machine.write(`/bin/${program}`, '#!/bin/sh\nexit 1\n', 0o755)
    assert.match(await machine.boot(), /cannot/)
    assert.deepEqual(await tree(machine.at('/etc')), before)
  })

it("creates registries.yaml for K3s, and later changes only the entry's address", async (t) => {
  const machine = await bootMachine(t)
  const file = '/etc/rancher/k3s/registries.yaml'
  await machine.boot({ certsDir: k3sCertsDir, rancher: 'k3s' })
  await machine.write(file, `${await machine.read(file)}  "harbor.test":\n    auth: {token: t}\n`)
  await machine.boot({ certsDir: k3sCertsDir, rancher: 'k3s', address: '[fd00::5]:5005' })
  const { mirrors, configs } = parse(await machine.read(file))
  assert.deepEqual(mirrors, { '*': { endpoint: ['https://[fd00::5]:5005/starling-boot/v2'] } })
  assert.deepEqual(Object.keys(configs), ['[fd00::5]:5005', 'harbor.test'])
  assert.equal(existsSync(machine.at('/var')), false)
})

it("leaves the operator's registries.yaml alone, and keeps the data directory of K3s private", async (t) => {
  const [file, text] = ['/etc/rancher/k3s/registries.yaml', 'mirrors: {docker.io: {}}\n']
  const machine = await bootMachine(t, { [file]: text })
  await machine.boot({ certsDir: k3sCertsDir, rancher: 'k3s' })
  assert.equal(await machine.read(file), text)
  assert.match(await machine.read(`${k3sCertsDir}/_default/hosts.toml`), /^server = ""/)
  const modeOf = async (dir: string) => (await stat(machine.at(`/var/lib/rancher${dir}`))).mode & 0o777
  assert.deepEqual(await Promise.all(['', '/k3s', '/k3s/agent'].map(modeOf)), [0o755, 0o755, 0o700])
})

it('adds no entry for a version of K3s or RKE2 that would not fall back to the registry', async (t) => {
  const versions = {
    'v1.31.6+k3s1': false,
    'v1.32.2+rke2r1': false,
    'v1.32.3+rke2r1': true,
    'v1.31.60+k3s1': true,
  }
  for (const [version, expected] of Object.entries(versions)) {
    const machine = await bootMachine(t)
    const program = version.includes('k3s') ? 'k3s' : 'rke2'
    await machine.write(`/bin/${program}`, `#!/bin/sh\necho ${program} version ${version}\n`, 0o755)
    await machine.boot({ certsDir: k3sCertsDir })
    assert.equal(existsSync(machine.at(`${k3sCertsDir}/_default`)), expected, version)
  }
})

it('adds no entry whose address drops packets, but one that refuses connections', {
  skip: skipWithoutNamespaces(),
}, async (t) => {
  await using network = await namespaceNetwork(1)
  const rules =
    'table inet boot {\nchain input {\ntype filter hook input priority 0\ntcp dport 5005 drop\n}\n}\n'
  const [nft, ...options] = network.commandFor(0, 'nft', ['-f', '-'])
  await runOrFail(nft, options, { input: rules })
  const bash = `#!/bin/sh\nexec ${network.commandFor(0, findProgram('bash') ?? '', []).join(' ')} "$@"\n`
  const addresses = { '127.0.0.1:5005': false, '[::1]:5005': false, '127.0.0.1:30505': true }
  await Promise.all(
    Object.entries(addresses).map(async ([address, expected]) => {
      const machine = await bootMachine(t)
      await machine.write('/bin/bash', bash)
      // On a busy machine, entering the namespace can outlast the script's timeout. A refused connection ends without one.
      if (expected) await machine.write('/bin/timeout', '#!/bin/sh\nshift\nexec "$@"\n', 0o755)
      assert.equal((await machine.boot({ address })).includes('drops packets'), !expected, address)
      assert.equal(existsSync(machine.at(`${certsDir}/_default`)), expected, address)
    }),
  )
})
