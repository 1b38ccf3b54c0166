// The host paths that Starling's pod needs. They are read from the rendered chart, so they follow every value.

import { posix } from 'node:path'
import { fromYaml } from '../yaml-text.ts'
import type { RequiredPath } from './facts.ts'
import type { DaemonSetObject, KubeObject } from './objects.ts'

/** The kubelet starts no pod while the path of such a volume is missing. */
const existingTypes = ['Directory', 'File', 'Socket', 'CharDevice', 'BlockDevice']
/** The inspection finds containerd's paths itself, and every host has a root directory. */
const knownVolumes = ['socket', 'content', 'host']

interface RenderedRelease {
  readonly agent: DaemonSetObject
  readonly objects: readonly (KubeObject & { readonly stringData?: Readonly<Record<string, string>> })[]
}

export function requiredPaths({ agent, objects }: RenderedRelease): RequiredPath[] {
  const { volumes, containers, initContainers = [] } = agent.spec.template.spec
  const mounts = [...initContainers, ...containers].flatMap(({ volumeMounts = [] }) => volumeMounts)
  const mounted = volumes.filter(
    ({ name, hostPath }) =>
      existingTypes.includes(hostPath?.type ?? '') &&
      !knownVolumes.includes(name) &&
      mounts.some((mount) => mount.name === name),
  )
  const { kubelet = [], other = [] } = Object.groupBy(mounted, ({ name }) =>
    /^kubelet-\d+$/.test(name) ? 'kubelet' : 'other',
  )
  // A kubelet's directory can exist without the serving certificate, so each file is required.
  const isOnHost = (file: string) =>
    kubelet.some(({ hostPath }) => `${file}/`.startsWith(`${hostPath?.path}/`))
  // The kubelet would create this volume's directory, even below a mistyped one.
  const records = volumes.find(({ name }) => name === 'pull-records')?.hostPath
  return [
    ...(records === undefined ? [] : [{ path: posix.dirname(records.path), value: 'kubeletDir' as const }]),
    ...kubeletFiles(objects)
      .filter(isOnHost)
      .map((path) => ({ path, value: 'trust.kubelet' as const })),
    ...other.map(({ hostPath }) => ({ path: hostPath?.path ?? '', value: 'extraVolumes' as const })),
  ]
}

/** The files under `trust.kubelet` in the pods' configuration. */
function kubeletFiles(objects: RenderedRelease['objects']): string[] {
  const [text = ''] = objects.flatMap(({ stringData }) => stringData?.['config.yaml'] ?? [])
  return [...new Set(Object.values<string>(Object(fromYaml(text)).trust?.kubelet ?? {}))].sort()
}
