// The generated files of `install --output-dir`. They are plain manifests, because a Helm release is too small for the program.
// Rancher's Fleet makes such a release of each directory with a fleet.yaml, so the program has several directories.

import { type KubeObject, nameLabel } from './plan/objects.ts'

/** Marks a DaemonSet that comes from such a directory. */
const fromDirectoryKey = 'starling/from-directory'
/** Flux would otherwise replace the variables in the nodes' configuration and in the program's loader. */
const noSubstitutionKey = 'kustomize.toolkit.fluxcd.io/substitute'

export const isFromDirectory = ({ metadata }: KubeObject): boolean =>
  metadata.annotations?.[fromDirectoryKey] === 'true'

/** Whether an object with Starling's labels comes from a directory of any version. */
export const isDirectoryObject = ({ metadata }: KubeObject): boolean =>
  metadata.annotations?.[noSubstitutionKey] === 'disabled'

export const agentFile = 'agent/starling.yaml'
export const kustomization = { apiVersion: 'kustomize.config.k8s.io/v1beta1', kind: 'Kustomization' }

/** Helm stores three parts in about 780 kB of its 1 MiB, and Fleet's Bundle has a similar size. */
const partsPerBundle = 3
const programLabels = { [nameLabel]: 'starling-program' }
/** Kustomize appends 11 characters, and the name must fit into a label. */
const maxJobNameLength = 52

/** Before version 5.4.3, `namePrefix` would detach the admission policy from its binding, and leave the permission unrestricted. */
const policyReference = {
  kind: 'ValidatingAdmissionPolicy',
  group: 'admissionregistration.k8s.io',
  fieldSpecs: [
    {
      kind: 'ValidatingAdmissionPolicyBinding',
      group: 'admissionregistration.k8s.io',
      path: 'spec/policyName',
    },
  ],
}

/** Returns the YAML documents by path. Each directory is a Kustomize base and a Fleet bundle. */
export function manifestFiles(
  namespace: string,
  objects: readonly KubeObject[],
  program: readonly KubeObject[],
): Map<string, readonly object[]> {
  const files = new Map<string, readonly object[]>([
    [agentFile, objects.map(annotated)],
    ['agent/references.yaml', [{ nameReference: [policyReference] }]],
    [
      'agent/kustomization.yaml',
      [{ ...kustomization, resources: ['starling.yaml'], configurations: ['references.yaml'] }],
    ],
    [
      'agent/fleet.yaml',
      [
        {
          defaultNamespace: namespace,
          // Fleet creates the namespace before it applies the object with its Pod Security label.
          helm: { takeOwnership: true },
          ...(program.length > 0 && { dependsOn: [{ selector: { matchLabels: programLabels } }] }),
        },
      ],
    ],
  ])
  for (let first = 0; first < program.length; first += partsPerBundle) {
    const dir = `program-${first / partsPerBundle}`
    files.set(`${dir}/program.yaml`, program.slice(first, first + partsPerBundle))
    files.set(`${dir}/kustomization.yaml`, [{ ...kustomization, resources: ['program.yaml'] }])
    files.set(`${dir}/fleet.yaml`, [{ defaultNamespace: namespace, labels: programLabels }])
  }
  return files
}

const annotationsByKind: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  DaemonSet: { [fromDirectoryKey]: 'true' },
  // A Job is immutable. Kustomize names it after its final content, which includes an image that a bot or an overlay has changed.
  Job: { 'internal.config.kubernetes.io/needsHashSuffix': 'enabled' },
  // The namespace holds the cluster's keys and the list of imports, which Git cannot restore.
  Namespace: {
    'kustomize.toolkit.fluxcd.io/prune': 'disabled',
    'argocd.argoproj.io/sync-options': 'Prune=false,Delete=false',
    'helm.sh/resource-policy': 'keep',
  },
}

function annotated(object: KubeObject): KubeObject {
  const { kind, metadata } = object
  const annotations = { ...metadata.annotations, [noSubstitutionKey]: 'disabled', ...annotationsByKind[kind] }
  const name = kind === 'Job' ? metadata.name.slice(-maxJobNameLength).replace(/^\W+/, '') : metadata.name
  return { ...object, metadata: { ...metadata, name, annotations } }
}
