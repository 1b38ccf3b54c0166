import type { Digest } from '../../../../base/core/digest.ts'
import { formatStoredName, parseReference } from '../../../../base/core/reference.ts'
import type { RepairFailure } from '../../../../base/core/repair.ts'
import { nameLabel, type PodObject } from '../../plan/objects.ts'
import { carrierPodLabel, type ImageUser, type Resources } from './pod-images.ts'

const nonRootId = 65_532
const command = ['/starling-carrier-runs-nothing']
/** Explicit values satisfy resource quotas. */
const smallest: Resources = {
  requests: { cpu: '1m', memory: '4Mi' },
  limits: { cpu: '100m', memory: '32Mi' },
}

/** The resources to try in turn. The smallest fit on a full node, and the workload's have passed the namespace's LimitRanges. */
export function carrierResources({ pod }: ImageUser): Resources[] {
  const { requests = {}, limits = {} } = pod.spec.containers[0]?.resources ?? {}
  const withoutDevices = (amounts: Readonly<Record<string, string>>) =>
    Object.fromEntries(
      Object.entries(amounts).filter(([name]) => /^(?:cpu|memory|ephemeral-storage)$/.test(name)),
    )
  const admitted = { requests: withoutDevices(requests), limits: withoutDevices(limits) }
  return Object.keys(admitted.requests).length === 0 ? [smallest] : [smallest, admitted]
}

/**
 * The pod whose kubelet pulls a carrier with a workload's credentials. It meets the restricted Pod Security level. A carrier has no
 * files, so the container cannot start.
 */
export function carrierPod(
  name: string,
  carrier: Digest,
  { node, target, pod: { metadata, spec } }: ImageUser,
  resources = smallest,
) {
  // The node supplies only the digest, so it cannot direct the workload's credentials at another repository.
  const image = formatStoredName({ ...parseReference(target.name), tag: undefined, digest: carrier })
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name,
      namespace: metadata.namespace,
      // With the workload's labels, its Services and controllers would select this pod.
      labels: { [nameLabel]: carrierPodLabel, 'sidecar.istio.io/inject': 'false' },
      annotations: { 'linkerd.io/inject': 'disabled' },
    },
    spec: {
      nodeName: node,
      tolerations: spec.tolerations,
      serviceAccountName: spec.serviceAccountName,
      imagePullSecrets: spec.imagePullSecrets,
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      // If the command is killed, this ends the kubelet's retries.
      activeDeadlineSeconds: 21_600,
      securityContext: {
        runAsNonRoot: true,
        runAsUser: nonRootId,
        runAsGroup: nonRootId,
        seccompProfile: { type: 'RuntimeDefault' },
      },
      containers: [
        {
          name: 'carrier',
          image,
          imagePullPolicy: 'Always',
          command,
          // The probes never run. Common admission policies require both, with different settings.
          livenessProbe: { exec: { command }, periodSeconds: 60 },
          readinessProbe: { exec: { command }, periodSeconds: 30 },
          resources,
          securityContext: {
            allowPrivilegeEscalation: false,
            readOnlyRootFilesystem: true,
            capabilities: { drop: ['ALL'] },
          },
        },
      ],
    },
  }
}

const pullErrors = /^(?:ErrImagePull|ImagePullBackOff|RegistryUnavailable|SignatureValidationFailed)$/

/** Why the pod will bring no further layer. Undefined while it may. */
export function podEnd(
  pod: Pick<PodObject, 'status'> | undefined,
): { readonly pullError: string } | RepairFailure | undefined {
  const failed = (detail: string) => ({ code: 'POD_FAILED', detail }) as const
  if (pod === undefined) return failed('the temporary pod was deleted')
  const { phase, reason, message, containerStatuses = [] } = pod.status
  const { waiting, terminated } = containerStatuses.find(({ name }) => name === 'carrier')?.state ?? {}
  if (pullErrors.test(waiting?.reason ?? '')) return { pullError: waiting?.message ?? '' }
  if (phase === 'Failed' && reason)
    return failed(`the kubelet has ended the temporary pod: ${message ?? reason}`)
  if (terminated !== undefined || /Error$/.test(waiting?.reason ?? ''))
    return failed(
      'the temporary pod has ended without the layers; a snapshotter or a webhook may have changed its pull',
    )
  return undefined
}
