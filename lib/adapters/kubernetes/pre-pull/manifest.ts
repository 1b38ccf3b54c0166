/** Builds the DaemonSet or Deployment whose pods make kubelets pull and keep a workload's images. */
import { pausePrograms } from './pause-program.ts'
import { type PlacementOptions, placementOf } from './placement.ts'
import type { Fields, Workload, WorkloadImage } from './workloads.ts'

export interface PrePullOptions extends PlacementOptions {
  /** An image with Node.js, such as the one on which Starling runs. */
  readonly helperImage: string
}

const pauseMount = { name: 'pause', mountPath: '/.starling' }
const pausePath = `${pauseMount.mountPath}/pause`
const pauseByArch = pausePrograms().map(([arch, program]) => `${arch}: '${program.toString('base64')}'`)
/** The script contains the programs, because Node.js is all that every helper image has. */
const copyPause = `fs.writeFileSync('${pausePath}', {${pauseByArch.join(', ')}}[process.arch], {encoding: 'base64', mode: 0o755})`
const nonRootId = 65_532
const securityContext = {
  allowPrivilegeEscalation: false,
  readOnlyRootFilesystem: true,
  capabilities: { drop: ['ALL'] },
}
/** Explicit values satisfy resource quotas, and prevent a LimitRange from reserving its larger defaults on every node. */
const requests = { cpu: '1m', memory: '4Mi' }

/** Fields that do not apply are undefined, and are omitted when the manifest is serialized. */
export function prePullManifest(
  name: string,
  { namespace, pod }: Workload,
  images: readonly WorkloadImage[],
  options: PrePullOptions,
): Fields {
  // With the workload's labels, its Services would send traffic to these pods.
  const labels = { 'app.kubernetes.io/name': 'starling-pre-pull', 'app.kubernetes.io/instance': name }
  const selector = { matchLabels: labels }
  const template = {
    metadata: {
      labels: { ...labels, 'sidecar.istio.io/inject': 'false' },
      // By default, Cluster Autoscaler does not remove a node whose pods have an emptyDir volume.
      annotations: {
        'cluster-autoscaler.kubernetes.io/safe-to-evict': 'true',
        'linkerd.io/inject': 'disabled',
      },
    },
    spec: {
      serviceAccountName: pod.serviceAccountName ?? pod.serviceAccount,
      imagePullSecrets: pod.imagePullSecrets,
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      terminationGracePeriodSeconds: 1,
      securityContext: {
        runAsNonRoot: true,
        runAsUser: nonRootId,
        runAsGroup: nonRootId,
        seccompProfile: { type: 'RuntimeDefault' },
      },
      ...placementOf(pod, selector, options),
      ...containersFor(images, options.helperImage),
    },
  }
  // The pods serve nothing, so they are all replaced together and their nodes share one download.
  const [kind, rollout] =
    options.copies === undefined
      ? [
          'DaemonSet',
          { updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: '100%' } } },
        ]
      : ['Deployment', { replicas: options.copies, strategy: { type: 'Recreate' } }]
  return {
    apiVersion: 'apps/v1',
    kind,
    metadata: { name, namespace, labels },
    spec: { ...rollout, selector, template },
  }
}

function containersFor(images: readonly WorkloadImage[], helperImage: string): Fields {
  const helper = { image: helperImage, imagePullPolicy: 'IfNotPresent' }
  const named = images.map((image, index) => ({ ...image, name: `image-${index + 1}` }))
  const initContainer = {
    name: 'copy-pause',
    ...helper,
    command: ['node', '-e', copyPause],
    resources: { requests, limits: { cpu: '500m', memory: '128Mi' } },
    securityContext,
    volumeMounts: [pauseMount],
  }
  const containers = named.map(({ name, image, pullPolicy, isVolume }) => ({
    name,
    ...(isVolume ? helper : { image, imagePullPolicy: pullPolicy }),
    command: [pausePath],
    // The image's working directory may be accessible only to its own user.
    workingDir: '/',
    // The limits leave room for the container runtime, which starts in the same cgroup.
    resources: { requests, limits: { cpu: '100m', memory: '32Mi' } },
    securityContext,
    volumeMounts: [{ ...pauseMount, readOnly: true }, ...(isVolume ? [{ name, mountPath: '/image' }] : [])],
  }))
  const imageVolumes = named
    .filter(({ isVolume }) => isVolume)
    .map(({ name, image, pullPolicy }) => ({ name, image: { reference: image, pullPolicy } }))
  return {
    initContainers: [initContainer],
    containers,
    volumes: [{ name: pauseMount.name, emptyDir: {} }, ...imageVolumes],
  }
}
