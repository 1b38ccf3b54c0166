import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeError } from '../../base/core/errors.ts'
import { loadedKubeconfigs } from './cluster-target.ts'
import type { KubeObject } from './plan/objects.ts'
import { InstallProblems } from './session.ts'
import { ClusterTools } from './tools.ts'

export interface ResolvedCluster {
  /** They keep the context, even if the operator switches contexts meanwhile. */
  readonly tools: ClusterTools
  /** The context's name and server. */
  readonly context: string
  /**
   * Confirms that both tools reach the cluster of the first call. A kubeconfig can change while a prompt waits.
   * @throws InstallProblems
   */
  verify(): Promise<void>
}

/** An object whose UID identifies a cluster, and a template expression with the UIDs that Helm finds in its place. */
interface Landmark {
  readonly uid: string
  readonly template: string
}

/** Resolves the cluster that kubectl selects with these options, without contacting it. */
export async function connect(
  namespace: string,
  options: readonly string[],
  signal?: AbortSignal,
): Promise<ResolvedCluster> {
  let files: readonly string[] = []
  const onStderr = (log: string) => {
    files = loadedKubeconfigs(log)
  }
  const fields = '--output=jsonpath={.current-context}{"\\n"}{.clusters[0].cluster.server}'
  const view = await new ClusterTools(namespace, { options, files }, signal)
    .kubectl(['config', 'view', '--minify', fields, '--v=6'], { onStderr })
    // A pod needs no context. Any other failure recurs in the next request.
    .catch(() => '')
  const [name, server] = view.split('\n')
  const pinned = name ? [...options, `--context=${name}`] : options
  const tools = new ClusterTools(namespace, { options: pinned, files }, signal)
  const override = options.findLast((option) => /^(?:-s|--server)=/.test(option))
  let first: Landmark | undefined
  return {
    tools,
    context: name ? `${name} (${override ?? server})` : 'none',
    async verify() {
      const landmark = await findLandmark(tools)
      first ??= landmark
      if (landmark?.uid !== first?.uid)
        throw mismatch('the kubeconfig now selects another cluster; run the command again')
      if (landmark !== undefined) await requireInHelm(tools, landmark)
    },
  }
}

const mismatch = (detail: string) => new InstallProblems([{ code: 'CLUSTER_MISMATCH', detail }])

/** Undefined if the account may not even list Nodes, which the check of its permissions reports before any change. */
async function findLandmark(tools: ClusterTools): Promise<Landmark | undefined> {
  const unlessForbidden = (error: unknown) => {
    if (!/forbidden/i.test(describeError(error))) throw error
    return undefined
  }
  const namespace = await tools.find('namespace', 'kube-system').catch(unlessForbidden)
  const landmark = ({ metadata }: KubeObject, objects: string) => ({
    uid: metadata.uid ?? '',
    template: `{{ range ${objects} }}{{ dig "metadata" "uid" "" . }} {{ end }}`,
  })
  if (namespace !== undefined) return landmark(namespace, 'list (lookup "v1" "Namespace" "" "kube-system")')
  const [node] = (await tools.list('nodes').catch(unlessForbidden)) ?? []
  return node && landmark(node, '(lookup "v1" "Node" "" "").items')
}

async function requireInHelm(tools: ClusterTools, { uid, template }: Landmark): Promise<void> {
  await using chart = await mkdtempDisposable(join(tmpdir(), 'starling-probe-'))
  await mkdir(join(chart.path, 'templates'))
  await writeFile(join(chart.path, 'Chart.yaml'), '{apiVersion: v2, name: probe, version: 1.0.0}')
  await writeFile(join(chart.path, 'templates', 'uids.yaml'), `# ${template}\n`)
  const fix =
    'set KUBECONFIG to the file of the intended cluster, and check any wrapper script of either tool'
  const found = await tools
    .helm(['template', 'starling-probe', chart.path, '--dry-run=server'])
    .catch((error: unknown) => {
      if (!/unreachable|does not exist/.test(describeError(error))) throw error
      throw mismatch(`Helm does not reach kubectl's cluster (${describeError(error)}); ${fix}`)
    })
  if (!found.includes(uid)) throw mismatch(`Helm reaches another cluster than kubectl; ${fix}`)
}
