// The step that `kubectl starling uninstall` runs on each node.

import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { relative } from 'node:path'
import { writeOciArchive } from '../support/oci-files.ts'
import { runInProcess } from '../tools/guards/scene.ts'
import { createCluster } from './harness/cluster.ts'
import { changes } from './harness/features.ts'
import type { TestNode } from './harness/node.ts'

const cluster = await createCluster()
const a = await cluster.start('a')

/** Runs the step on a stopped node, whose directory stands for its host. */
async function cleanNode(node: TestNode, purges: boolean, managesHosts = true) {
  const { main } = await import('../../lib/tools/cli/installer/main.ts')
  const socket = `/${relative(node.at(), node.containerd.socket)}`
  const certsDir = managesHosts ? node.at('certs.d') : undefined
  const request = { certsDir, socket, dataDir: '/data', purges }
  const mounts = { host: node.at(), data: node.at('data'), dataParent: node.at(), report: node.at('report') }
  return runInProcess(main, ['installer', 'clean-node', JSON.stringify(request), JSON.stringify(mounts)])
}

changes(
  'starling installer clean-node',
  "deletes pins and data only in a purge, and never the operator's files or those that a pull needs",
  async () => {
    const [image, file] = [await cluster.registry.push(), a.at('image.tar')]
    await writeOciArchive(file, [{ name: image.name, image }])
    await a.run('import', file)
    await a.stop()
    const write = async (path: string, text = '') => {
      await mkdir(a.at(path, '..'), { recursive: true })
      await writeFile(a.at(path), text)
    }
    const state = async () => [
      await a.usesMirror(),
      a.hasPinned(image),
      (await readdir(a.at('data'))).includes('catalog-epoch'),
    ]
    async function refuses(path: string, expected: readonly boolean[]): Promise<void> {
      const { code, output } = await cleanNode(a, true)
      assert.deepEqual([code, await state()], [2, expected], output)
      await rm(a.at(path), { recursive: true })
    }

    for (const path of [
      'var/lib/starling/installed.json',
      'etc/systemd/system/starling.service',
      'data/server',
    ]) {
      await write(path)
      await refuses(path, [true, true, true])
    }
    assert.deepEqual([(await cleanNode(a, false, false)).code, await state()], [0, [true, true, true]])
    assert.deepEqual([(await cleanNode(a, false)).code, await state()], [0, [false, true, true]])

    const [main, hosts, link] = ['config.toml', 'certs.d/own/hosts.toml', 'certs.d/own/ca.crt']
    await write(main, '[plugins.cri.registry.configs.own.tls]\nca_file = "/data/issued/ca.crt"')
    await refuses(main, [false, false, true])
    await write(main, 'version = 2\n[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/certs.d"')
    await write(hosts, 'ca = "/data/issued/ca.crt"')
    await refuses(hosts, [false, false, true])
    await symlink('/data/issued/ca.crt', a.at(link))
    await refuses(link, [false, false, true])

    await write(hosts, '# ca = "/data/issued/ca.crt"\nca = "/other/data/ca.crt"')
    await write('data/images/own.tar')
    const { code, output } = await cleanNode(a, true)
    assert.equal(code, 0, output)
    assert.deepEqual(await readdir(a.at('data'), { recursive: true }), ['images', 'images/own.tar'])
    assert.deepEqual([await readFile(a.at('report'), 'utf8'), a.holds(image)], ['/data/images/own.tar', true])
  },
)
