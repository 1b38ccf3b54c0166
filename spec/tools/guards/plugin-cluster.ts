import type { TestContext } from 'node:test'
import { fakeKubectl } from '../../support/fake-kubectl.ts'
import { scratchDir } from './scene.ts'

/** A cluster with the last copy of an import. */
export async function startCluster(t: TestContext) {
  const kubectl = await fakeKubectl(
    await scratchDir(t),
    `case $* in *=plan*) echo 'patch {"key":null}' ;; esac
    case $* in *--yes*) ;; *=plan*) echo confirm ;; esac
    echo exit 0`,
  )
  await kubectl.setPods(['a'])
  const changes = async () => new Set(await kubectl.received()).intersection(removal)
  return { ...kubectl, changes }
}

export const removal = new Set(['--step=commit', 'patch'])
export const nothing = new Set()
