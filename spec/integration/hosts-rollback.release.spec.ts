// A node alternates with the last release on an operator's `certs.d` while containerd pulls through CRI.

import assert from 'node:assert/strict'
import { appendFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { starlingBin } from '../support/starling-program.ts'
import { skipLab } from './containerd-lab.ts'
import { operatorLab, waits } from './hosts-operator-lab.ts'

for (const release of skipLab === false ? await containerdReleases() : []) {
  describe(`with containerd ${release.series}`, { skip: release.skip }, () => {
    const { starling, file, hasMirror, allText, sed, passwordsOfPull, pullFromPeer, whilePulling } =
      operatorLab(release)

    for (const end of ['stop', 'kill'] as const)
      for (const isEdited of [false, true])
        it(`an upgrade and a rollback after a ${end} fail no pull${isEdited ? ', with an edited file' : ''}`, {
          skip: skipWithoutReleased(),
        }, async (t) => {
          let round = 0
          const change = async (bin: string) => {
            if (isEdited) await sed(`password-${round}`, `password-${++round}`)
            if (isEdited) await appendFile(file(), `# Note ${round}\n`)
            await starling()[end]()
            starling().bin = bin
            await starling().start()
            await pullFromPeer()
            assert.deepEqual(await passwordsOfPull(), [`password-${round}`])
          }
          const old = await releasedBin()
          await starling().stop()
          starling().bin = old
          await starling().start()
          await eventually(hasMirror, waits)
          const count = await whilePulling(async () => {
            await change(starlingBin)
            await change(old)
            await change(starlingBin)
            await starling().stop()
          })
          t.diagnostic(`${count} pulls`)
          assert.deepEqual(new Set(allText().match(/password-\d/g)), new Set([`password-${round}`]))
          assert.doesNotMatch(allText(), /PRIVATE KEY|starling/)
        })
  })
}
