import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'
import { podObject } from '../images/prefetch/pods.ts'
import { startContainerd } from '../support/containerd.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import type { TestImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runOrFail } from '../support/processes.ts'
import { type Lab, type LabNode, registry } from './containerd-lab.ts'

/** Starts a containerd without Starling, whose proxy user is `control`. */
export async function startControl(cleanup: AsyncDisposableStack, lab: Lab) {
  const dir = join(lab.cluster.dir, 'control')
  const env = {
    HTTPS_PROXY: lab.proxy.url.replace('//', '//control@'),
    SSL_CERT_FILE: join(lab.cluster.dir, 'ca.crt'),
  }
  const control = await startContainerd({
    dir,
    certsDir: join(dir, 'certs.d'),
    env,
    cri: {},
    snapshotter: 'native',
  })
  cleanup.defer(() => control.kill())

  /** Pulls on the node and without Starling. Returns the image ID that both get, or `failed`. */
  return async function likeControl(node: LabNode, target: string, secret?: PullSecret): Promise<string> {
    const results = [node.containerd, control].map(async ({ socket }) => {
      using cri = openCri(socket)
      return await cri.pull(`${registry}/${target}`, secret).catch(() => 'failed')
    })
    const [own = '', expected] = await Promise.all(results)
    assert.equal(own, expected, `${target} differs from a node without Starling`)
    return own
  }
}

export async function importWithStarling(
  { starling }: LabNode,
  target: string,
  image: TestImage,
): Promise<void> {
  const archive = join(starling.dir, 'archive.tar')
  await writeOciArchive(archive, [{ name: `${registry}/${target}`, image }])
  await runOrFail(process.execPath, [starling.bin, 'import', archive, '--config', starling.configFile])
}

export const namesIn = async ({ containerd }: LabNode, repository: string) =>
  (await containerd.ctr('images', 'ls', '-q')).split('\n').filter((name) => name.includes(repository))

export const hostsTomlHas = async ({ starling }: LabNode, text: string) =>
  (await readFile(join(starling.dir, 'certs.d', registry, 'hosts.toml'), 'utf8')).includes(text)

export const reports = async ({ starling }: LabNode, code: ProblemCode, text: string) =>
  hasProblem(await starling.ops<StatusView>('status'), code, text)

/** A pod whose last pull of the image has failed. */
export function failingPod(name: string, pullPolicy: string) {
  const pod = podObject({ name: 'pod', images: [name], revision: '1', createdMs: Date.now(), pullPolicy })
  const waiting = { name, state: { waiting: { reason: 'ErrImagePull' } } }
  return { ...pod, status: { phase: 'Pending', containerStatuses: [waiting] } }
}
