import assert from 'node:assert/strict'
import { readFile, rename, writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import type { StatusView, WhereView } from '../../lib/base/core/ops-view.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { assertMentions } from '../support/errors.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type TestImage } from '../support/oci-image.ts'
import { problemText } from '../support/problems.ts'

const registry = 'tags.test'
const waits = { timeoutMs: 20_000, intervalMs: 50 }

async function put(file: string, text: string): Promise<void> {
  await writeFile(`${file}.new`, text)
  await rename(`${file}.new`, file)
}

const pathOf = (reference: string) => `/v2/team/app/manifests/${reference}?ns=${registry}`
const linesOf = async (node: ClusterNode) =>
  problemText(await node.ops<StatusView>('status'), 'TAG_DISPUTED')
    .split('\n')
    .filter(Boolean)
const short = (image: TestImage) => image.root.digest.slice(0, 19)

describe('tag resolution between nodes', () => {
  let cluster: Cluster
  let many: TestImage
  let few: TestImage

  before(async () => {
    const configure = (config: object) => ({ ...config, excludeReferences: [`/team/secret:`] })
    cluster = await createCluster({ settings: unchecked, nodes: 3, mirrors: [registry], configure })
    many = await buildImage({ seed: 'many', layers: [{ sizeBytes: 1000 }] })
    few = await buildImage({ seed: 'few', layers: [{ sizeBytes: 2000 }] })
    for (const index of [0, 1]) await putImage(cluster.node(index), `${registry}/team/app:1`, many)
    await putImage(cluster.node(2), `${registry}/team/app:1`, few)
    await putImage(cluster.node(2), `${registry}/team/app:latest`, few)
    for (const node of cluster.nodes) {
      await eventually(async () => {
        const { disputed } = await node.ops<WhereView>(`where/${registry}/team/app:1`)
        return disputed.length === 2 && disputed.some((side) => side.holders === 2)
      }, waits)
    }
  })
  after(() => cluster?.dispose())

  async function change(node: ClusterNode, keys: object): Promise<void> {
    const config = parse(await readFile(node.configFile, 'utf8')) as object
    const reloads = (await node.metric('starling_reloads_total')) ?? 0
    await put(node.configFile, stringify({ ...config, ...keys }))
    process.kill(node.pid ?? 0, 'SIGHUP')
    await eventually(async () => ((await node.metric('starling_reloads_total')) ?? 0) > reloads, waits)
  }

  it('a disputed tag is left to upstream, and the status of every node lists both digests', async () => {
    for (const node of cluster.nodes) {
      const [line = '', ...more] = await eventually(async () => {
        const lines = await linesOf(node)
        return lines.length > 0 ? lines : undefined
      }, waits)
      assert.deepEqual(more, [])
      assert.ok(line.includes(`${short(many)} on node-1, node-2`), line)
      assert.ok(line.includes(`${short(few)} on node-3`), line)
      assert.match(line, /tags\.test\/team\/app:1: .*: upstream decides$/)
    }
    const refused = await cluster.node(2).fetch(pathOf('1'))
    assert.equal(refused.status, 404)
    assert.match(String(refused.body), /tag-disputed/)
    assert.equal((await cluster.node(2).fetch(pathOf(many.root.digest))).status, 200)
    const shown = await cluster.node(0).cli('status')
    assert.match(shown.stdout + shown.stderr, /TAG_DISPUTED.*\n.* tags\.test\/team\/app:1/)
  })

  it('without a fallback, the digest with the most holders is served with a warning', async () => {
    const node = cluster.node(2)
    await change(node, { 'disable-default-registry-endpoint': true, manageHosts: true })
    await eventually(async () => (await node.fetch(pathOf('1'))).status === 200, waits)
    const { headers } = await node.fetch(pathOf('1'))
    assert.equal(headers['docker-content-digest'], many.root.digest)
    assert.ok(((await node.metric('starling_disputed_tags_answered_total')) ?? 0) > 0)
    assert.ok(node.logs().some((line) => line.level === 'warn' && line.digest === many.root.digest))
    assert.match((await linesOf(node))[0] ?? '', new RegExp(`: ${short(many)} is served$`))
    await change(node, { disputedTags: 'refuse' })
    await eventually(async () => (await node.fetch(pathOf('1'))).status === 404, waits)
  })

  it('only digests are served if resolveTags is off, and latest is listed but never resolved', async () => {
    const node = cluster.node(1)
    await change(node, { disputedTags: 'majority' })
    await eventually(async () => (await node.fetch(pathOf('1'))).status === 200, waits)
    await change(node, { resolveTags: { [registry]: false } })
    await eventually(async () => (await node.fetch(pathOf('1'))).status === 404, waits)
    await eventually(
      async () => /resolveTags is off/.test(String((await node.fetch(pathOf('1'))).body)),
      waits,
    )
    assert.equal((await node.fetch(pathOf(few.root.digest))).status, 200)
    const latest = await node.fetch(pathOf('latest'))
    assert.equal(latest.headers['starling-reason-code'], 'excluded')
    assertMentions(String(latest.body), 'shareLatest')
    await eventually(async () => JSON.stringify(await node.ops<object>('images')).includes(':latest'), waits)
  })

  it('an excluded image is neither served by digest nor listed', async () => {
    const [holder, other] = cluster.nodes as [ClusterNode, ClusterNode]
    const shared = { sizeBytes: 3000, content: 'zeros' } as const
    const secret = await buildImage({ seed: 'secret', layers: [shared, { sizeBytes: 4000 }] })
    const open = await buildImage({ seed: 'open', layers: [shared] })
    await putImage(holder, `${registry}/team/secret:1`, secret)
    await putImage(holder, `${registry}/team/open:1`, open)
    const blob = (name: string, digest: string | undefined) =>
      `/v2/team/${name}/blobs/${digest}?ns=${registry}`
    await eventually(
      async () => (await other.fetch(blob('open', open.layers[0]?.digest))).status === 200,
      waits,
    )
    const own = [secret.config.digest, secret.layers[1]?.digest].map((digest) => blob('secret', digest))
    for (const path of [...own, `/v2/team/secret/manifests/${secret.root.digest}?ns=${registry}`]) {
      const headers = { 'starling-hop': '1' }
      const answers = [
        await other.fetch(path),
        await holder.fetch(path),
        await holder.fetch(path, { headers }),
      ]
      assert.deepEqual(
        answers.map(({ status }) => status),
        [404, 404, 404],
        path,
      )
    }
    assert.equal(
      (await other.fetch(blob('secret', secret.layers[0]?.digest))).status,
      200,
      'another has it, too',
    )
    const repositories = String((await holder.fetch(`/v2/_catalog?ns=${registry}`)).body)
    assert.ok(repositories.includes('team/open') && !repositories.includes('team/secret'), repositories)
    assert.equal((await holder.fetch(`/v2/team/secret/tags/list?ns=${registry}`)).status, 404)
  })
})
