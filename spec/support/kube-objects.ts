// The Kubernetes objects that the plugin's fake kubectls print.

export const listOf = (...items: readonly object[]): string => JSON.stringify({ items })

const conditions = (isReady: boolean) => [{ type: 'Ready', status: isReady ? 'True' : 'Unknown' }]

export const fakeNode = (name: string, { isReady = true, architecture = 'amd64' } = {}) => ({
  kind: 'Node',
  metadata: { name },
  status: { conditions: conditions(isReady), nodeInfo: { architecture } },
})

export type FakePodState = 'Running' | 'CrashLoopBackOff' | 'Terminating'

export function fakePod(
  name: string,
  nodeName: string,
  state: FakePodState,
  { hash = 'current', imagePullPolicy = 'IfNotPresent' } = {},
) {
  const crashed = {
    state: { waiting: { reason: state } },
    lastState: { terminated: { exitCode: 1, message: 'crashed' } },
  }
  return {
    kind: 'Pod',
    metadata: {
      name,
      labels: { 'controller-revision-hash': hash },
      ownerReferences: [{ uid: 'uid' }],
      ...(state === 'Terminating' && { deletionTimestamp: '2000-01-01T00:00:00Z' }),
    },
    spec: { nodeName, containers: [{ name: 'starling', imagePullPolicy }] },
    status: {
      phase: 'Running',
      conditions: conditions(state === 'Running'),
      containerStatuses: [{ name: 'starling', ...(state === 'CrashLoopBackOff' && crashed) }],
    },
  }
}

/** The DaemonSet, and its current ControllerRevision. */
export function fakeDaemonSet(desired: number, placement: object = {}, metadata: object = {}) {
  const volumes = [{ name: 'config', secret: { secretName: 'starling' } }]
  const daemonSet = {
    kind: 'DaemonSet',
    metadata: { name: 'starling', uid: 'uid', labels: { 'app.kubernetes.io/version': '1.0.0' }, ...metadata },
    spec: { template: { metadata: {}, spec: { ...placement, containers: [{ name: 'starling' }], volumes } } },
    status: { desiredNumberScheduled: desired },
  }
  const revision = {
    kind: 'ControllerRevision',
    metadata: { labels: { 'controller-revision-hash': 'current' }, ownerReferences: [{ uid: 'uid' }] },
    revision: 1,
  }
  return [daemonSet, revision] as const
}
