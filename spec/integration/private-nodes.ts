import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { type Lab, type LabNode, registry, waitHolders } from './containerd-lab.ts'
import { setPrivate } from './private-lab.ts'

export const imageOf = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: 30_000 }] })
export const reports = async ({ starling }: LabNode, code: ProblemCode, value: string) =>
  hasProblem(await starling.ops<StatusView>('status'), code, value)
export const gauge = ({ starling }: LabNode, reason: string) =>
  starling.metric('starling_private_problems', `reason="${reason}"`)

export const outlook = async ({ starling }: LabNode, name: string) =>
  (await starling.ops<ImageView[]>('images')).find(({ reference }) => reference === name)?.withoutRegistry
    ?.reason

/** Whether the node lists the image, and the registry's response to the request for it has reached that node. */
export const isVerified = async (node: LabNode, name: string) =>
  ![undefined, 'unverified'].includes(await outlook(node, name))

export const evidenceFile = ({ starling }: LabNode) => join(starling.dir, 'data', 'public-images')

/** Whether the node has stored a verified verdict with this value for a manifest of the repository. */
export async function hasVerdict(node: LabNode, name: string, isPublic: boolean): Promise<boolean> {
  const { manifests } = JSON.parse(await readFile(evidenceFile(node), 'utf8')) as { manifests: unknown[][] }
  return manifests.some(
    (entry) => String(entry[0]).startsWith(`${name} `) && entry[1] === isPublic && entry[3] === true,
  )
}

/** Runs a command with the node's configuration. Its proxy is a closed port, so it reaches no registry. */
export function run({ bin, configFile, address }: LabNode['starling'], ...args: string[]) {
  const env = { ...process.env, HTTPS_PROXY: `http://${address}:9`, NO_PROXY: address }
  return runToEnd(process.execPath, [bin, ...args, '--config', configFile], { env })
}

export const sees = (node: LabNode, name: string, ...holders: LabNode[]) =>
  waitHolders(
    node.starling,
    name,
    holders.map(({ starling }) => starling.name),
  )

export async function importWithStarling({ starling }: LabNode, name: string): Promise<string> {
  const archive = join(starling.dir, 'archive.tar')
  await writeOciArchive(archive, [{ name, image: await imageOf(name) }])
  const { code, stderr } = await run(starling, 'import', archive)
  assert.equal(code, 0, stderr)
  return stderr
}

/** Changes `public` on every node. `status` shows only `private`, so changing that too reveals the reload. */
export async function setPublic({ nodes }: Lab, exceptions: object): Promise<void> {
  for (const { starling } of nodes) {
    await setPrivate(starling, [registry])
    await setPrivate(starling, 'credentials', { public: exceptions })
  }
}
