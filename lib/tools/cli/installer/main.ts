/** `starling installer`: the commands that the installer and the chart run in pods. */
import { json } from 'node:stream/consumers'
import type { Command } from 'commander'
import { saveHostProxy } from '../../../base/system/host-proxy-file.ts'
import { hostRoot } from '../../cluster-installer/plan/task-pods.ts'
import type { BootProbe } from '../../cluster-installer/pod/probe-boot.ts'
import { type CliContext, defaultConfigFile } from '../context.ts'
import { emptyProgram, runProgram } from '../program.ts'

/** A survey reads from peers, which may be slow. */
const repairTimeoutMs = 150_000

/** Runs a command line that starts with `installer`. See `runProgram`. */
export function main(argv: readonly string[], context: CliContext): Promise<void> {
  return runProgram(createInstaller(context), argv.slice(1), context)
}

export function createInstaller(context: CliContext): Command {
  const program = emptyProgram(context, 'starling installer')
  const step = (usage: string) => program.command(usage, { hidden: true })
  const transfer = () => import('../../cluster-installer/pod/test-transfer.ts')
  const config = async () =>
    (await import('../../../base/config/config-files.ts')).readConfig(defaultConfigFile)

  step('inspect <request>').action(async (request: string) => {
    const { inspectNode } = await import('../../cluster-installer/pod/inspect.ts')
    context.write(`${JSON.stringify(await inspectNode(hostRoot, JSON.parse(request)))}\n`)
  })
  step('copy-cas <certs-dir> <target>').action(async (certsDir: string, target: string) => {
    const { copyHostCas } = await import('../../cluster-installer/pod/host-cas.ts')
    for (const line of await copyHostCas(hostRoot, certsDir, target)) context.note(`warning: ${line}`)
    const { readHostProxy } = await import('../../cluster-installer/pod/host-proxy.ts')
    await saveHostProxy(target, await readHostProxy(hostRoot))
  })
  step('withdraw').action(async () => {
    const { withdrawStoppedAgent } = await import('../../cluster-installer/pod/withdraw.ts')
    await withdrawStoppedAgent(await config())
  })
  step('clean-node <request> <mounts>').action(async (request: string, mounts: string) => {
    const { cleanNode } = await import('../../cluster-installer/pod/clean-node.ts')
    await cleanNode(JSON.parse(request), JSON.parse(mounts))
  })
  step('add-test-image').action(async () =>
    context.write(await (await transfer()).addTestImage(await config())),
  )
  step('pull-test-image <digest>').action(async (digest: string) => {
    const { pullTestImage } = await import('../../cluster-installer/pod/test-pull.ts')
    context.write(JSON.stringify(await pullTestImage(await config(), digest)))
  })
  step('probe-boot').action(async () => {
    const { probeBootAddress } = await import('../../cluster-installer/pod/probe-boot.ts')
    const probe = (await json(process.stdin)) as BootProbe
    context.write(JSON.stringify(await probeBootAddress(await config(), probe)))
  })
  step('repair-step <action> <request>').action(async (action: string, request: string) => {
    const { findNode } = await import('../find-node.ts')
    const node = await findNode({}, repairTimeoutMs)
    context.write(JSON.stringify(await node.admin(action, JSON.parse(request))))
  })
  step('remove-test-image').action(async () => (await transfer()).removeTestImage(await config()))
  return program
}
