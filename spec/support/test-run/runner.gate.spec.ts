import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { runOrFail, runToEnd } from '../processes.ts'
import { tempFolder } from '../temp-folder.ts'
import { packages, packagesOf } from './packages.ts'
import { withoutServices } from './services.ts'
import { findShellScripts } from './shell-lint.ts'
import { findSpecs } from './spec-names.ts'
import { printSummary } from './summary.ts'

const runner = fileURLToPath(new URL('../run-tests.ts', import.meta.url))

it('prints help, and reports a mistake without a stack trace', async () => {
  const help = await runToEnd(process.execPath, [runner, '--help'])
  assert.deepEqual([help.code, help.stdout.includes('--changed')], [0, true])
  for (const mistake of ['--unknown', '--changed=no-such-revision', 'no-such-spec']) {
    const { code, stderr } = await runToEnd(process.execPath, [runner, '--no-install', mistake])
    assert.equal(code, 1)
    assert.ok(stderr.includes(mistake.replace('--changed=', '')) && !/^\s+at /m.test(stderr), stderr)
  }
})

it('runs every spec in some tier, and installs nothing for the quick one', async () => {
  const list = async (...flags: string[]) =>
    (await runOrFail(process.execPath, [runner, '--list', ...flags])).stdout.trim().split('\n')
  const [quick, rest, release] = await Promise.all([list(), list('--rest'), list('--release')])
  assert.match(quick.at(-1) ?? '', /: none$/)
  assert.match(rest.at(-1) ?? '', / shellcheck\b/)
  assert.ok(new Set(quick).isDisjointFrom(new Set(rest)))
  assert.deepEqual(
    new Set([quick, rest, release].flatMap((lines) => lines.slice(0, -1))),
    new Set(findSpecs()),
  )
})

it('selects only the packages that the specs need', () => {
  assert.deepEqual(
    packagesOf(['spec/base/core/byte-range.spec.ts', 'spec/base/config/config-file.gate.spec.ts']),
    [],
  )
  assert.deepEqual(packagesOf(['spec/adapters/kubernetes/pause-program.gate.spec.ts']), ['qemu-user'])
  assert.ok(packagesOf(['spec/integration/dashboard.release.spec.ts']).includes('prometheus'))
  assert.deepEqual(packagesOf(findSpecs()), Object.keys(packages))
})

it('finds shell scripts without an extension, and no other programs', () => {
  const scripts = findShellScripts()
  for (const file of ['.ci/run', 'bin/kubectl-starling', 'bin/starling'])
    assert.ok(scripts.includes(file), file)
  assert.ok(!scripts.includes('bin/starling.ts'))
})

it('lists the files with the most CPU time first', () => {
  const files = [2, 30, 4].map((cpuMs) => ({
    file: `${cpuMs}.spec`,
    durationMs: 1,
    cpuMs,
    results: [],
    problem: undefined,
    output: '',
  }))
  const lines: string[] = []
  printSummary([{ name: 'core', durationMs: 36, files, problem: undefined }], (text) => lines.push(text))
  assert.deepEqual(lines.join('\n').match(/\d+\.spec/g), ['30.spec', '4.spec', '2.spec'])
})

it('disables only the services that an installation enabled, even if it fails', async () => {
  await using root = await tempFolder('root')
  const policy = join(root.path, 'usr/sbin/policy-rc.d')
  const wants = 'etc/systemd/system/multi-user.target.wants'
  const enable = async (name: string) => {
    for (const link of [`${wants}/${name}.service`, `etc/rc2.d/S01${name}`]) {
      await mkdir(dirname(join(root.path, link)), { recursive: true })
      await symlink(policy, join(root.path, link))
    }
  }
  await mkdir(dirname(policy), { recursive: true })
  await writeFile(policy, 'original')
  await enable('old')
  const install = async () => {
    assert.equal((await runToEnd('sh', [policy])).code, 101)
    await enable('new')
    throw new RangeError('interrupted')
  }
  await assert.rejects(withoutServices(install, root.path), RangeError)
  const left = globSync([`${wants}/*`, 'etc/rc2.d/*'], { cwd: root.path }).sort()
  assert.deepEqual(left, ['etc/rc2.d/K01new', 'etc/rc2.d/S01old', `${wants}/old.service`])
  assert.equal(await readFile(policy, 'utf8'), 'original')
})
