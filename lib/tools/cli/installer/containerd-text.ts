import { isDeepStrictEqual } from 'node:util'
import { stringify } from 'yaml'
import type { ContainerdEdit } from '../../../adapters/containerd-config/containerd-fix.ts'
import { shellWord } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type {
  InstallFacts,
  InstallPlan,
  KubeDistribution,
  NodeInspection,
} from '../../cluster-installer/plan/facts.ts'
import { manualSteps } from '../../cluster-installer/plan/manual-mirror.ts'
import { printable } from '../output.ts'

/** The step after the edit, on the platforms that generate containerd's files. */
const nextSteps: Readonly<Partial<Record<KubeDistribution, string>>> = {
  eks: "If /etc/docker/certs.d has registry settings, copy them to the directory in config_path. Then restart containerd. Nodeadm rewrites that file at each boot, so also add the lines to spec.containerd.config of the NodeConfig in the user data of these nodes' pools. Nodeadm fails on lines for containerd 2 if a pool has containerd 1.x.",
  gke: 'Then restart containerd. GKE rewrites that file at each boot; see docs/install/platforms.md#gke.',
  k0s: 'K0s then restarts containerd by itself. Every future worker needs the file too.',
  talos:
    'Talos writes that file from its machine configuration: add it to machine.files with "op: create", or extend the entry that is already there, and reboot the node.',
}
const usualStep = 'Then restart containerd. For examples, see docs/install/platforms.md#prepare-containerd.'

/** The lines to paste into containerd's configuration, once for all the nodes that need the same ones. Empty if none does. */
export function containerdEditsText(
  inspections: ReadonlyMap<string, NodeInspection>,
  distribution: KubeDistribution,
): string {
  const wanted = [...inspections].flatMap(([node, { containerdEdits = [], paths }]) =>
    containerdEdits.map((edit) => ({ node, edit, paths })),
  )
  const blocks = [...Map.groupBy(wanted, ({ edit }) => JSON.stringify(edit)).values()].flatMap((same) => {
    const [{ edit }] = same as [(typeof same)[number]]
    const action = edit.isNew
      ? `create ${edit.file} with these lines:`
      : `set these lines in ${edit.file}, and add only the sections that it lacks:`
    const nodes = someOf(same.map(({ node }) => node))
    if (edit.conflicts === undefined) return [`On ${nodes}, ${action}`, '', ...edit.lines, '']
    return [
      `On ${nodes}, first convert these sections to hosts.toml files, and delete them. If one remains, the lines below make the node NotReady:`,
      '',
      ...edit.conflicts,
      '',
      `Then ${action}`,
      '',
      ...edit.lines,
      '',
    ]
  })
  if (blocks.length === 0) return ''
  const k0sLines = distribution === 'k0s' ? [k0sDirectoryStep(wanted), ...k0sctlLines(wanted)] : []
  const lines = [...blocks, nextSteps[distribution] ?? usualStep, ...k0sLines]
  return `${lines.map((line) => printable(line)).join('\n')}\n`
}

interface NodeEdit extends Pick<NodeInspection, 'paths'> {
  readonly edit: ContainerdEdit
}

function k0sDirectoryStep(wanted: readonly NodeEdit[]): string {
  const dirs = [...new Set(wanted.map(({ paths }) => paths.certsDir))].join(' or ')
  return `Also create the directory ${dirs} now, because k0s restarts containerd again when it appears.`
}

/**
 * K0sctl rewrites its files at each apply, and k0s restarts containerd after any write to a drop-in. So k0sctl uploads to this path,
 * and a hook copies the file only if it differs. The directory is a new one, because k0sctl resets its mode.
 */
const k0sctlUpload = '/etc/k0s/starling/containerd.toml'

/** The new file as an entry of k0sctl's configuration. Empty unless all nodes need the same file, because it replaces any earlier one. */
function k0sctlLines([first, ...others]: readonly NodeEdit[]): string[] {
  if (!first?.edit.isNew || others.some(({ edit }) => !isDeepStrictEqual(edit, first.edit))) return []
  const { edit, paths } = first
  const files = [{ dst: k0sctlUpload, perm: '0644', data: `${edit.lines.join('\n')}\n` }]
  const pair = `${k0sctlUpload} ${shellWord(edit.file)}`
  const before = [`sudo mkdir -p ${shellWord(paths.certsDir)}`, `sudo cmp -s ${pair} || sudo cp ${pair}`]
  return [
    'With k0sctl 0.27 or later, replace both steps with this entry on each host in spec.hosts that runs pods. Omit sudo if k0sctl connects as root:',
    '',
    ...stringify({ files, hooks: { apply: { before } } }, { lineWidth: 0 })
      .trimEnd()
      .split('\n'),
  ]
}

/** The operator's steps that connect containerd to the mirror. Empty if Starling does that itself. */
export function manualStepsText(
  { effective, distribution, usableNodes }: InstallPlan,
  { nodes }: InstallFacts,
): string {
  const usable = nodes.filter(({ name }) => usableNodes.includes(name))
  const distributions = usable.length === 0 ? [distribution] : usable.map((node) => node.distribution)
  return manualSteps(effective, distributions)
    .map((lines) => `${lines.map((line) => printable(line)).join('\n')}\n`)
    .join('\n')
}
