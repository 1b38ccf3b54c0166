import { readInputFiles } from '../../../images/spread/manifest-files.ts'
import { daemonSetsIn } from './agent-pods.ts'
import { takeOptions } from './command-line.ts'
import { listObjects } from './find-pod.ts'
import { type PodCommand, podFor, requireSuccess, runAttached, startInPod } from './pod-command.ts'
import { query } from './session.ts'

const kinds = { '-f': 'value', '--filename': 'value', '-R': 'flag', '--recursive': 'flag' } as const

/** `kubectl starling spread`. The pod parses the files, because kubectl rejects a list of images, and silently drops a repeated key. */
export async function spread(call: PodCommand): Promise<void> {
  const { tools } = call
  const { rest, valuesOf } = takeOptions(call.words, kinds, 'spread')
  // Here, --node selects the nodes that pull.
  const pod = await podFor({ ...call, nodes: [] })
  const words = [...call.nodes.map((node) => `--node=${node}`), ...rest]
  if (rest.includes('--as-pods')) {
    const [daemonSet] = daemonSetsIn(await listObjects(tools, 'daemonsets'))
    words.unshift(`--helper-image=${daemonSet?.spec.template.spec.containers[0].image ?? ''}`)
  }
  const inputs = valuesOf('-f', '--filename')
  if (inputs.length === 0) return runAttached(call, pod, words)
  const files = await readInputFiles(inputs, {
    recursive: valuesOf('-R', '--recursive').length > 0,
    // Removing an unused annotation makes kubectl print manifests as one stream.
    download: (url) =>
      query(tools, [
        'annotate',
        '--local',
        '--namespace=',
        `--filename=${url}`,
        '--output=json',
        'starling/unused-',
      ]),
  })
  const parts = files.map(({ file, content }) => `--attached=${content.length}:${file}`)
  await using kubectl = await startInPod(call, pod, ['--filename', '-', ...parts, ...words], {
    stdout: 'inherit',
  })
  kubectl.stdin?.end(Buffer.concat(files.map(({ content }) => content)))
  await requireSuccess(kubectl)
}
