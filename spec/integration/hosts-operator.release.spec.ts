// An operator's changes to `certs.d` beside running nodes, with the installer's settings and pulls through CRI.

import assert from 'node:assert/strict'
import { existsSync, globSync, readlinkSync, statSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { hasProblem, problemCodesOf } from '../support/problems.ts'
import { runOrFail } from '../support/processes.ts'
import { registry, skipLab } from './containerd-lab.ts'
import { operatorLab, waits } from './hosts-operator-lab.ts'
import { pull } from './private-lab.ts'

for (const release of skipLab === false ? await containerdReleases() : []) {
  describe(`with containerd ${release.series}`, { skip: release.skip }, () => {
    const {
      cacheRequests,
      starling,
      at,
      file,
      textAt,
      hasMirror,
      ownFile,
      allText,
      status,
      cleanup,
      replace,
      sed,
      pushNew,
      passwordsOfPull,
      pullFromPeer,
      whilePulling,
      node,
      cacheOrigin,
    } = operatorLab(release)

    it('pulls work from a backup of only the hosts.toml files, and from a copy of one', async () => {
      await pullFromPeer()
      await starling().kill()
      const backup = join(starling().dir, 'backup')
      await rename(at(), backup)
      for (const name of globSync('*/hosts.toml', { cwd: backup })) await cp(join(backup, name), at(name))
      await rm(backup, { recursive: true })
      assert.deepEqual(await passwordsOfPull(), ['password-0'])
      await cp(file(), join(backup, registry, 'hosts.toml'))
      await node(0).containerd.ctr('content', 'fetch', '--hosts-dir', backup, await pushNew())
      await rm(backup, { recursive: true })
      await cleanup()
      assert.equal(textAt(file()), ownFile('password-0'))
    })

    it('an immutable directory does not stop the others', async (t) => {
      const chattr = (flag: string) => runOrFail('chattr', [flag, at(registry)])
      await starling().kill()
      if ((await chattr('+i').catch(() => undefined)) === undefined)
        return t.skip('the file system has no such flag')
      try {
        await rm(join(starling().dir, 'data', 'issued'), { recursive: true })
        await starling().start()
        await pullFromPeer()
        await eventually(async () => hasProblem(await status(), 'HOSTS_BROKEN', registry), waits)
        assert.deepEqual(await passwordsOfPull(), ['password-0'])
      } finally {
        await chattr('-i')
      }
    })

    it('a deleted file stays deleted', async () => {
      await rm(file())
      await eventually(hasMirror, waits)
      assert.deepEqual(await passwordsOfPull(), [])
      await starling().stop()
      await cleanup()
      assert.equal(existsSync(file()), false)
      assert.doesNotMatch(allText(), /password/)
    })

    it('edits and rewrites apply, are no error, and leave no old password', async () => {
      for (const round of [1, 2, 3, 4]) {
        await replace(ownFile(`password-${round}`))
        await eventually(hasMirror, waits)
      }
      await sed('password-4', 'password-5')
      await eventually(() => !/password-[0-4]/.test(allText()), waits)
      assert.deepEqual(await passwordsOfPull(), ['password-5'])
      assert.deepEqual(
        problemCodesOf(await status()).filter((code) => code.startsWith('HOSTS')),
        [],
      )
      await starling().kill()
      await sed('password-5', 'password-6')
      await cleanup()
      assert.equal(allText(), ownFile('password-6'))
    })

    it('files that containerd ignores keep a registry on _default, also after cleanup', async () => {
      await starling().stop()
      await rename(at(registry), at('_default'))
      await writeFile(at('_default', 'hosts.toml'), ownFile('password-0').replace(/^server.*/, ''))
      await starling().start()
      await eventually(hasMirror, waits)
      await writeFile(at(registry, '.hosts.toml.swp'), 'swap')
      await cp(file(), `${file()}.bak`)
      await cp(file(), at(registry, 'old', 'hosts.toml'))
      await writeFile(at('_default', 'hosts.toml'), ownFile('password-1').replace(/^server.*/, ''))
      await eventually(() => textAt(file()).includes('password-1'), waits)
      await rm(at(registry, '.hosts.toml.swp'))
      assert.deepEqual(await passwordsOfPull(), ['password-1'])
      assert.equal(statSync(at(registry)).mode & 0o777, 0o755)
      await starling().stop()
      assert.deepEqual(await passwordsOfPull(), ['password-1'])
      await cleanup()
      assert.deepEqual(await passwordsOfPull(), ['password-1'])
      assert.equal(globSync('_starling-kept.*/hosts.toml.bak', { cwd: at() }).length, 1)
    })

    it("reports a discarded edit until the operator's own line changes", async () => {
      const lines = textAt(file()).split('\n')
      const last = lines.findLastIndex((line) => line.startsWith('capabilities'))
      // Ansible's lineinfile replaces the last matching line.
      await replace(lines.with(last, 'capabilities = ["push"]').join('\n'))
      await eventually(() => !textAt(file()).includes('"push"'), waits)
      await passwordsOfPull()
      assert.ok(hasProblem(await status(), 'HOSTS_EDIT_DISCARDED', file()))
      await replace(ownFile('password-0').replace('"pull", "resolve"', '"push"'))
      await eventually(async () => !problemCodesOf(await status()).includes('HOSTS_EDIT_DISCARDED'), waits)
      assert.ok(textAt(file()).includes('"push"'))
    })

    it('reports a file that another program keeps copying', async () => {
      await eventually(
        async () => {
          await writeFile(file(), ownFile('password-0'))
          return hasProblem(await status(), 'HOSTS_REPLACED', file())
        },
        { ...waits, intervalMs: 1_000 },
      )
      assert.deepEqual(await passwordsOfPull(), ['password-0'])
    })

    it("a linked directory does not get its target's credentials", async () => {
      const settings = await readFile(starling().registriesFile, 'utf8')
      const other = new URL(cacheOrigin()).host
      await starling().stop()
      await rm(at(), { recursive: true })
      await mkdir(at('hub.test'), { recursive: true })
      await writeFile(at('hub.test', 'hosts.toml'), 'skip_verify = true\n[host]\n')
      for (const name of [registry, other]) await symlink('hub.test', at(name))
      const configs = { 'hub.test': { auth: { username: 'hub', password: 'secret' } } }
      const mirrors = { ...parse(settings).mirrors, 'hub.test': {} }
      await writeFile(starling().registriesFile, stringify({ mirrors, configs }))
      try {
        await starling().start()
        await eventually(
          () => hasMirror() && textAt(at('hub.test', 'hosts.toml')).includes(btoa('hub:secret')),
          waits,
        )
        await passwordsOfPull()
        await assert.rejects(pull(node(0), `${other}/team/app:1`))
        assert.deepEqual([...new Set(cacheRequests.map(({ authorization }) => authorization))], [undefined])
        await starling().stop()
        await cleanup()
        assert.equal(readlinkSync(at(registry)), 'hub.test')
      } finally {
        await writeFile(starling().registriesFile, settings)
      }
    })

    it('two nodes on one directory fail no pull, and report the conflict', async (t) => {
      const other = node(1).starling
      const settings = await readFile(other.configFile, 'utf8')
      await Promise.all([starling().stop(), other.stop()])
      await writeFile(other.configFile, stringify({ ...parse(settings), certsDir: at() }))
      try {
        const count = await whilePulling(async () => {
          await Promise.all([starling().start(), other.start()])
          await eventually(async () => hasProblem(await status(), 'HOSTS_BROKEN', other.name), waits)
          await Promise.all([starling().stop(), other.stop()])
        })
        t.diagnostic(`${count} pulls`)
        assert.deepEqual(await passwordsOfPull(), ['password-0'])
        assert.equal(allText(), ownFile('password-0'))
      } finally {
        await other.stop()
        await writeFile(other.configFile, settings)
        await other.start()
      }
    })

    it('a host with only the referrers capability receives no pull', async () => {
      await replace(ownFile('password-0').replace('"pull", "resolve"', '"referrers"'))
      await eventually(hasMirror, waits)
      await passwordsOfPull()
      if (Number(release.series) < 2.2) assert.deepEqual(cacheRequests, [])
    })
  })
}
