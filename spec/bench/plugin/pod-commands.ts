// The commands that work through Starling's pods. The plugin, one node and its containerd are real, and the other nodes are simulated.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { registry } from '../../integration/containerd-lab.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeKubectl } from '../../support/fake-kubectl.ts'
import { listOf } from '../../support/kube-objects.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { buildImage } from '../../support/oci-image.ts'
import { runToEnd } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { createScene, type Subject, timeoutMs } from '../large-cluster/scene.ts'
import { Workload } from '../large-cluster/workload.ts'
import { type ClusterSize, requestMs, stepMs, type TimeCommand } from './simulation.ts'

const imported = `${registry}/team/imported:1`

/** A simulated pod repeats the real node's last rehearsal, and takes as long. It has no copy of an import. */
const starlingScript = (dir: string, { starling }: Subject) => `
  run() { ${process.execPath} ${starling.bin} "$@" --config ${starling.configFile}; }
  respond() { cat >/dev/null; sleep ${stepMs / 1000}; echo '{"result": '"$1"'}'; }
  case $pod:$1:$2 in
    ${starling.name}:version:*) ${process.execPath} ${starling.bin} version ;;
    ${starling.name}:plugin:rehearse)
      startedMs=$(date +%s%3N)
      run "$@" | tee ${dir}/output
      [ -e ${dir}/rehearsal ] || { echo $(($(date +%s%3N) - startedMs)) >${dir}/rehearsal-ms; tail -1 ${dir}/output >${dir}/rehearsal; } ;;
    ${starling.name}:*) run "$@" ;;
    *:rehearse)
      cat >/dev/null
      for _ in 1 2 3 4; do sleep $(($(cat ${dir}/rehearsal-ms) / 4))e-3; echo {}; done
      cat ${dir}/rehearsal ;;
    *:apply) respond '{"outdated": []}' ;;
    *:survey) respond '{"holdings": []}' ;;
    *:delete) respond {} ;;
  esac`

/** Each has another public image, which only peers hold. */
function deploymentsOf(workload: Workload, count: number) {
  const builds = Array.from({ length: workload.builds }, (_, build) => workload.describe(build))
  return builds
    .filter(({ isPublic }) => isPublic)
    .slice(-count)
    .map(({ image, tag }, index) => {
      const containers = [{ image: `${registry}/${image.repository}:${tag}`, imagePullPolicy: 'Always' }]
      const metadata = { name: `app-${index}`, namespace: `team-${index % 50}`, uid: `app-${index}` }
      return { kind: 'Deployment', metadata, spec: { template: { spec: { containers } } } }
    })
}

async function startCluster(undo: AsyncDisposableStack, dir: string, size: ClusterSize) {
  const workload = new Workload(size.nodes - 1, size.builds)
  const { lab, subjects } = await createScene(undo, workload, ['ordinary'])
  const subject = subjects.at(-1)!
  await subject.starling.start()
  await eventually(
    async () => (await subject.ops.listRegistries({})).items.some(({ origins }) => origins >= size.nodes),
    { what: 'the complete catalog', timeoutMs, intervalMs: 1000 },
  )
  const kubectl = await fakeKubectl(join(dir, 'cluster'), starlingScript(dir, subject))
  const nodes = [subject.starling.name, ...Array.from({ length: workload.peers }, (_, at) => `peer-${at}`)]
  await kubectl.setPods(nodes, [], { nodes })
  const deployments = deploymentsOf(workload, size.workloads)
  await writeFile(join(dir, 'cluster', 'all-namespaces.json'), listOf(...deployments))
  await mkdir(join(dir, 'bin'))
  const delayed = `#!/bin/sh\nsleep ${requestMs / 1000}\nexec ${join(dir, 'cluster', 'kubectl')} "$@"\n`
  await writeFile(join(dir, 'bin', 'kubectl'), delayed, { mode: 0o755 })
  const env = { ...kubectl.env, PATH: `${join(dir, 'bin')}:${process.env.PATH}` }
  return {
    lab,
    node: subject.starling.name,
    heldImage: deployments[0]?.spec.template.spec.containers[0]?.image,
    plugin: (line: string) =>
      runToEnd(join(dirname(subject.starling.bin), 'kubectl-starling'), line.split(' '), { env, timeoutMs }),
  }
}

export async function timePodCommands(size: ClusterSize, rounds: number, time: TimeCommand) {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('plugin')).path
  const { lab, node, heldImage, plugin } = await startCluster(undo, dir, size)
  const archive = join(dir, 'import.tar')
  const pushed = 'anonymous/pushed:1'
  await lab.push(pushed, await buildImage({ seed: pushed, layers: [{ sizeBytes: 500_000 }] }))
  /** Each command with its arguments, and a part of its complete output. A diagnosis may exit with 1 in the simulation. */
  const commands: readonly (readonly [command: string, args: string, output: RegExp])[] = [
    ['version', '', /\d+\.\d+/],
    ['status', '', /peer-|nodes/],
    ['peers', '', /peer-1/],
    ['top', '', /peer-|nodes/],
    ['events', '', /^/],
    ['images', '', /daemon-/],
    ['where', `${heldImage}`, /peer-/],
    ['explain', `${heldImage}`, /peer-/],
    ['check', '', /containerd/],
    ['config', 'show', /registry/],
    ['outage', '', /^/],
    ['drain-check', 'peer-0', /peer-0/],
    ['support-bundle', `--output ${join(dir, 'bundle.tar.gz')}`, /Saved/],
    [
      'spread',
      `${registry}/${pushed} --node ${node} --authority ${join(lab.cluster.trustDir, 'ca')}`,
      /pushed|1 of 1/,
    ],
    ['import', `${archive} --copies 1 --node ${node}`, /imported/],
    ['imports', '', /imported/],
    ['pull', imported, /layer/],
    ['export', `${imported} --output ${join(dir, 'export.tar')}`, /Saved/],
    ['remove', `${imported} --yes`, /REMOVED FROM/],
    ['rehearse --node', node, /on 1 node: .* 0 would fail, 0 unknown/],
    ['rehearse', '', / 0 would fail, 0 unknown/],
  ]
  for (let round = 0; round < rounds; round++) {
    const image = await buildImage({ seed: `import ${round}`, layers: [{ sizeBytes: 500_000 }] })
    await writeOciArchive(archive, [{ name: imported, image }])
    for (const [command, args, output] of commands)
      await time(command, async () => {
        const { code, stdout, stderr } = await plugin(`${command} ${args}`.trim())
        const isDone = output.test(stdout) && (code === 0 || (code === 1 && /status|check/.test(command)))
        assert.ok(isDone, `${command} exited with ${code}\n${stdout}${stderr}`)
      })
  }
}
