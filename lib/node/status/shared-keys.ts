import { isReachable, type Member } from '../../base/core/peer.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'

/** Reports live peers whose serving certificate has this node's key. Older K3s and RKE2 versions issue one key to all kubelets. */
export function sharedKeyProblems(members: readonly Member[], ownName: string): Problem[] {
  const live = members.filter(({ state }) => isReachable(state)).map(({ record }) => record)
  const ownKey = live.find(({ name }) => name === ownName)?.certificateKeyHash
  if (ownKey === undefined) return []
  const others = live.flatMap(({ name, certificateKeyHash }) =>
    name !== ownName && Buffer.compare(certificateKeyHash, ownKey) === 0 ? [name] : [],
  )
  if (others.length === 0) return []
  return [
    problem(
      'KUBELET_KEY_SHARED',
      `this kubelet shares its private key with ${someOf(others.sort(), 3)}, so these nodes can impersonate one another`,
      'upgrade K3s or RKE2, delete serving-kubelet.key and client-kubelet.key from its agent directory, and restart it',
    ),
  ]
}
