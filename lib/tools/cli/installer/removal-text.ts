import { defaultDataDir } from '../../../base/config/config-schema.ts'
import { advice, shellWord } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { blockSettingOf } from '../../cluster-installer/plan/values.ts'
import type { ClusterKeys } from '../../cluster-installer/purge.ts'
import type { ClusterRemoval } from '../../cluster-installer/uninstall.ts'
import { formatFacts } from '../output.ts'
import { when } from './text.ts'

type PlanRows = [label: string, value: string | string[]][]

export function removalText(removal: ClusterRemoval, namespace: string): string {
  const { release, purgedKeys } = removal
  const values = release?.values ?? {}
  const rows =
    purgedKeys === undefined ? plainFacts(removal, namespace) : purgeFacts(removal, purgedKeys, namespace)
  return formatFacts([
    ...rows.slice(0, 1),
    [
      'warning',
      [
        ...when(
          blockSettingOf(values) || values.config?.blockedRegistries,
          "a default endpoint stays disabled only where the node's own hosts.toml disables it",
        ),
        ...when(
          values.startupTaint,
          'remove the startup taint from your node pools, or new nodes stay tainted',
        ),
        ...when(
          values.containerd?.manageHosts === false,
          "remove the mirror from your platform's registry settings",
        ),
        ...when(values.bootEntry, "remove the boot entry from your node pools' user data"),
      ],
    ],
    ...rows.slice(1),
  ])
}

const pinsText = (imports: ClusterRemoval['imports']) =>
  imports === undefined ? 'any pinned imports' : `the pinned imports ${someOf(imports, 20)}`

function plainFacts({ release, keysSecret, dataDir, imports }: ClusterRemoval, namespace: string): PlanRows {
  const action = release
    ? `remove Starling ${release.version} from the namespace ${namespace}`
    : `remove the remains of Starling from the namespace ${namespace}, with its cluster-scoped objects`
  // A later purge cannot read the directory from the release.
  const later =
    dataDir && dataDir !== defaultDataDir
      ? `, or later run ${advice.plugin('uninstall --purge')} --set ${shellWord(`dataDir=${dataDir}`)}`
      : ''
  return [
    ['plan', `${action}, delete its kept copies and any boot keys, and restore hosts.toml`],
    [
      'keeps',
      [
        ...when(
          release,
          `the namespace, with the cluster's keys${keysSecret ? ` (Secret ${keysSecret})` : ''} and the list of imports`,
        ),
        ...when(dataDir, `${dataDir} on each node`),
        ...when(imports?.length !== 0, pinsText(imports)),
        `to delete these too, add --purge${later}`,
      ],
    ],
  ]
}

function purgeFacts(removal: ClusterRemoval, { deleted, kept }: ClusterKeys, namespace: string): PlanRows {
  const { release, keysSecret, dataDir, imports, removesNamespace } = removal
  const subject = release ? `Starling ${release.version}` : 'the remains of Starling'
  return [
    ['plan', `purge ${subject} from the namespace ${namespace} and from the nodes, and restore hosts.toml`],
    [
      'deletes',
      [
        `${release ? 'the release, with its settings and its' : 'its'} cluster-scoped objects`,
        ...when(deleted.length, `the cluster's keys (Secret ${deleted.join(', ')})`),
        'the list of imports, and any boot keys',
        'all kept copies, which may be the last ones of images that their registry has lost',
        `Starling's files in ${dataDir} on each node`,
        ...when(removesNamespace, 'the namespace, unless it contains other objects'),
      ],
    ],
    [
      'unpins',
      when(
        imports?.length !== 0,
        `${imports === undefined ? 'any imports' : someOf(imports, 20)}; the kubelet may then delete them, and only your archives can restore them`,
      ),
    ],
    [
      'keeps',
      [
        'your own files and archives on the nodes, and the images of your pods',
        ...when(keysSecret && ![...deleted, ...kept].includes(keysSecret), `your Secret ${keysSecret}`),
        ...kept.map(
          (name) =>
            `the Secret ${name}, which may be yours; to delete these keys, run kubectl delete secret -n ${namespace} ${name}`,
        ),
        ...when(
          !removesNamespace,
          `the namespace, because it lacks the installer's mark; to delete it, run kubectl delete namespace ${namespace}`,
        ),
      ],
    ],
  ]
}
