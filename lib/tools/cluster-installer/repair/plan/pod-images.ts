// The images that a cluster's pods use, each with the pods whose credentials and nodes could restore it.

import { type Digest, isDigest } from '../../../../base/core/digest.ts'
import { formatReference, type Reference, tryParseReference } from '../../../../base/core/reference.ts'
import type { RepairTarget } from '../../../../base/core/repair.ts'
import { type KubeContainerStatus, type KubeObject, nameLabel, type PodObject } from '../../plan/objects.ts'

export const carrierPodLabel = 'starling-repair'

export type Resources = Readonly<Partial<Record<'requests' | 'limits', Readonly<Record<string, string>>>>>

interface Container {
  readonly name: string
  readonly image?: string
  readonly resources?: Resources
  readonly volumeMounts?: readonly { readonly name: string }[]
}

type Statuses = readonly (Pick<KubeContainerStatus, 'name'> & { readonly imageID?: string })[]

export interface ListedPod extends Pick<KubeObject, 'metadata'> {
  readonly spec: {
    readonly nodeName?: string
    readonly serviceAccountName?: string
    readonly imagePullSecrets?: readonly { readonly name?: string }[]
    readonly tolerations?: readonly object[]
    readonly containers: readonly Container[]
    readonly initContainers?: readonly Container[]
    readonly volumes?: readonly { readonly name: string; readonly image?: { readonly reference?: string } }[]
  }
  readonly status: Pick<PodObject['status'], 'phase'> & {
    readonly containerStatuses?: Statuses
    readonly initContainerStatuses?: Statuses
  }
}

/** A pod that has pulled an image on its node. */
export interface ImageUser {
  readonly node: string
  readonly target: RepairTarget
  readonly pod: ListedPod
}

export interface PodImage {
  readonly reference: Reference
  /** The best first. No two have the same node and credentials. */
  readonly users: readonly ImageUser[]
}

/** Equal for two pods for which a kubelet finds the same credentials. */
export const credentialsOf = ({ pod: { metadata, spec } }: ImageUser): string =>
  JSON.stringify([metadata.namespace, spec.serviceAccountName, spec.imagePullSecrets])

/** `build` is the digest of a manifest or an index, if the kubelet reports one. */
function pulledImages({ spec, status }: ListedPod): { target: RepairTarget; build?: Digest | undefined }[] {
  const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])]
  const created = [...(spec.initContainers ?? []), ...spec.containers].flatMap((container) => {
    const id = statuses.find(({ name }) => name === container.name)?.imageID ?? ''
    const digest = id.split('@').at(-1) ?? ''
    return isDigest(digest) ? { digest, build: id === digest ? undefined : digest, ...container } : []
  })
  // A failed pull of a volume stops only the containers that mount it.
  const mounted = new Set(created.flatMap(({ volumeMounts = [] }) => volumeMounts.map(({ name }) => name)))
  return [
    ...created.flatMap(({ image, digest, build }) =>
      image ? { target: { name: image, digest }, build } : [],
    ),
    ...(spec.volumes ?? []).flatMap(({ name, image }) =>
      image?.reference && mounted.has(name) ? { target: { name: image.reference } } : [],
    ),
  ]
}

/** One entry for each build in each repository. It prefers running pods, and the nodes with the most images, which share their bases. */
export function podImages(pods: readonly ListedPod[]): PodImage[] {
  const all = pods.flatMap((pod) => {
    const node = pod.spec.nodeName
    if (node === undefined || pod.metadata.labels?.[nameLabel] === carrierPodLabel) return []
    return pulledImages(pod).flatMap(({ target, build }) => {
      const named = tryParseReference(target.name)
      return named ? { node, target, pod, reference: { ...named, digest: build ?? named.digest } } : []
    })
  })
  const byNode = Map.groupBy(all, ({ node }) => node)
  const rank = ({ node, pod }: ImageUser) =>
    (pod.status.phase === 'Running' ? all.length : 0) + (byNode.get(node)?.length ?? 0)
  const sorted = all.toSorted((a, b) => rank(b) - rank(a) || a.node.localeCompare(b.node))
  const builds = Map.groupBy(sorted, ({ reference }) =>
    formatReference(reference.digest ? { ...reference, tag: undefined } : reference),
  )
  return [...builds]
    .sort(([a], [b]) => a.localeCompare(b))
    .flatMap(([, users]) => {
      const distinct = Map.groupBy(users, (user) => `${user.node} ${credentialsOf(user)}`)
      const reference = users[0]?.reference
      return reference ? { reference, users: [...distinct.values()].flatMap(([first]) => first ?? []) } : []
    })
}

/** A name without a tag or digest selects all builds of its repository. */
export function isSelected({ reference, users }: PodImage, wanted: Reference): boolean {
  if (reference.registry !== wanted.registry || reference.repository !== wanted.repository) return false
  const names = users.flatMap(({ target }) => tryParseReference(target.name) ?? [])
  if (wanted.digest !== undefined) return [reference, ...names].some(({ digest }) => digest === wanted.digest)
  return wanted.tag === undefined || names.some(({ tag = 'latest' }) => tag === wanted.tag)
}

/** The name as a pod has it. */
export const nameOf = ({ reference }: PodImage): string =>
  formatReference(reference.tag === undefined ? reference : { ...reference, digest: undefined })
