import { StarlingError } from '../../base/core/errors.ts'
import { someOf } from '../../base/core/some-of.ts'
import { type ClusterInstallOptions, inspectAndPlan, readFacts } from './install.ts'
import { readManifestDir, writeManifestDir, writtenObjects } from './manifest-dir.ts'
import { isFromDirectory } from './manifest-files.ts'
import { hasNamespace, namespaceManifests } from './namespace.ts'
import { redactValues } from './plan/credentials.ts'
import { planInstall } from './plan/plan.ts'
import type { ChartValues } from './plan/values.ts'
import { programConfigMaps } from './program.ts'
import { appliedObjects, findRelease, renderRelease } from './release.ts'
import type { InstallerSession } from './session.ts'

/** Their CRDs may come from the same Git repository, so the values alone decide whether these objects are written. */
const optionalApis = [
  'monitoring.coreos.com/v1/PodMonitor',
  'monitoring.coreos.com/v1/ServiceMonitor',
  'monitoring.coreos.com/v1/PrometheusRule',
  'autoscaling.k8s.io/v1/VerticalPodAutoscaler',
]

/**
 * Plans an installation or an upgrade, and writes it to a directory instead of applying it. The values in that directory take the place
 * of a release's. The cluster is left as it was.
 * @throws StarlingError INSTALL_FAILED, USAGE
 */
export async function writeManifests(
  session: InstallerSession,
  dir: string,
  options: ClusterInstallOptions,
): Promise<void> {
  const { tools } = session
  // An account that may not list other namespaces can use only the written one.
  const agents = await tools.listNamed('daemonsets', 'starling', '--all-namespaces').catch(() => [])
  const namespaces = agents.filter(isFromDirectory).map(({ metadata }) => metadata.namespace)
  const runningIn = namespaces.includes(tools.namespace) ? tools.namespace : namespaces[0]
  const start = await readFacts(session, options, await readManifestDir(dir, tools.namespace, runningIn))
  refuseCredentials(planInstall(start.facts).values)
  const namespace = await namespaceManifests(tools)
  const plan = await inspectAndPlan(session, start, options, {
    isApplied: false,
    previous:
      start.facts.release &&
      ((await writtenObjects(dir)) ?? (await appliedObjects(tools, start.facts.release))),
    undo: (created) =>
      start.isNewNamespace
        ? tools.uninterruptible().delete('namespace', [tools.namespace], '--wait=false')
        : tools.uninterruptible().delete('configmap', created),
  })
  if (plan === undefined) return
  const { values } = plan
  const { objects } = await renderRelease(tools, start.facts.release, values, optionalApis)
  const program = values.image?.repository ? [] : programConfigMaps(start.program, tools.namespace)
  await writeManifestDir(dir, {
    namespace: tools.namespace,
    values,
    objects: [...namespace, ...objects],
    program,
  })
  session.report(`Wrote ${dir}. Commit it, or run kubectl apply -k ${dir}`)
  // Nothing can be applied until the inspection's namespace is gone.
  if (start.isNewNamespace) await hasNamespace(session)
  const release = await findRelease(tools)
  if (release === undefined) return
  const detail = `Helm also manages this installation; once the directory is applied, run kubectl delete secret -n ${tools.namespace} -l owner=helm,name=${release.name}`
  session.warn([{ code: 'ALREADY_INSTALLED', detail }])
}

function refuseCredentials(values: ChartValues): void {
  const { paths } = redactValues(values)
  if (paths.length === 0) return
  throw new StarlingError('USAGE', `--output-dir writes no credentials, but found some in ${someOf(paths)}`, {
    hint: "use valueFrom.secretKeyRef for a variable, and imagePullSecrets or the nodes' own settings for a registry",
  })
}
