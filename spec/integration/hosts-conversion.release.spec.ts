// A node converts the `certs.d` of earlier releases while containerd pulls through CRI.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { recordedCerts, restoreCerts } from '../adapters/hosts-toml/recorded-certs.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { registry, skipLab } from './containerd-lab.ts'
import { operatorLab } from './hosts-operator-lab.ts'

/** The hosts.toml files of these releases name TLS material in `certs.d`, which their conversion removes. */
const withOwnTls = ['52a11e0d', 'a73cf0fb', '5b58b9fd', 'b616958a']

for (const release of skipLab === false ? await containerdReleases() : []) {
  describe(`with containerd ${release.series}`, { skip: release.skip }, () => {
    const { starling, at, file, textAt, allText, pullFromPeer, whilePulling } = operatorLab(release)

    for (const recorded of recordedCerts.filter(
      ({ release, before }) => withOwnTls.includes(release) && `${registry}/hosts.toml` in before,
    ))
      it(`no pull fails while the node converts ${recorded.name} of ${recorded.release}`, async () => {
        await starling().stop()
        await rm(at(), { recursive: true })
        await restoreCerts(at(), recorded, {
          dir: starling().dir,
          mirror: new URL(starling().registryUrl).host,
        })
        await whilePulling(async () => {
          await starling().start()
          await pullFromPeer()
          await starling().stop()
        })
        assert.equal(textAt(file()), recorded.before[`${registry}/hosts.toml`]?.text)
        assert.doesNotMatch(allText(), /PRIVATE KEY|starling/)
      })
  })
}
