import { type HostsDisk, nodeHostsDisk } from '../../../lib/adapters/hosts-toml/hosts-disk.ts'

/** Simulates a killed process: every write fails from the `failAt`-th on. */
export function dyingDisk(failAt: number): { readonly disk: HostsDisk; steps(): number } {
  let step = 0
  const guard = <A extends unknown[]>(act: (...args: A) => Promise<void>) => {
    return async (...args: A) => {
      step += 1
      if (step >= failAt) throw new Error('killed')
      await act(...args)
    }
  }
  const disk: HostsDisk = {
    makeFolder: guard(nodeHostsDisk.makeFolder),
    openFolder: guard(nodeHostsDisk.openFolder),
    writeNew: guard(nodeHostsDisk.writeNew),
    link: guard(nodeHostsDisk.link),
    symlink: guard(nodeHostsDisk.symlink),
    rename: guard(nodeHostsDisk.rename),
    removeFile: guard(nodeHostsDisk.removeFile),
    removeTree: guard(nodeHostsDisk.removeTree),
    removeEmpty: guard(nodeHostsDisk.removeEmpty),
    sync: guard(nodeHostsDisk.sync),
    settle: guard(async () => {}),
  }
  return { disk, steps: () => step }
}
