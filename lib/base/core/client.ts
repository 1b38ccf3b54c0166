// The kinds of client of the registry API. A worker determines the kind once, from the listener, the certificate and the headers.
// All other code consults `rightsOf`.

/**
 * - `containerd`: this node's containerd, or any other program that pulls through this node's mirror.
 * - `starling`: a command or a background copy of this node.
 * - `peer`: another member.
 * - `new-node`: the containerd of a node on which Starling does not run yet, through its boot entry.
 */
export type ClientRole = 'containerd' | 'starling' | 'peer' | 'new-node'

/** An anonymous client has presented no certificate, or a boot key for public images only. */
export type ClientKind = ClientRole | `anonymous-${ClientRole}`

export interface ClientRights {
  readonly role: ClientRole
  /** It may read private content, as far as the access rules allow. */
  readonly readsPrivate: boolean
  /** The rules for pulls apply: its names may be rewritten, its tags are checked, and the registry authorizes its private images. */
  readonly followsPullRules: boolean
  /** Its requests read and write this node's records of pulls and retries, and the exceptions for this node's pods apply. */
  readonly usesPullRecords: boolean
  /** Its downloads are this node's own: they may join flights, move to the registry, and count as hits or misses. */
  readonly downloadsForNode: boolean
  /** It may be served from other nodes. Otherwise it gets only the content that this node has or is downloading. */
  readonly reachesPeers: boolean
  /** It may learn why a request has failed, which can describe the cluster. */
  readonly seesReasons: boolean
}

const roles: Readonly<Record<ClientRole, Omit<ClientRights, 'role' | 'readsPrivate'>>> = {
  containerd: {
    followsPullRules: true,
    usesPullRecords: true,
    downloadsForNode: true,
    reachesPeers: true,
    seesReasons: true,
  },
  starling: {
    followsPullRules: false,
    usesPullRecords: false,
    downloadsForNode: true,
    reachesPeers: true,
    seesReasons: true,
  },
  peer: {
    followsPullRules: false,
    usesPullRecords: false,
    downloadsForNode: false,
    reachesPeers: false,
    seesReasons: true,
  },
  'new-node': {
    followsPullRules: true,
    usesPullRecords: false,
    downloadsForNode: false,
    reachesPeers: true,
    seesReasons: false,
  },
}

export function clientKind(role: ClientRole, isAnonymous: boolean): ClientKind {
  return isAnonymous ? `anonymous-${role}` : role
}

const rights = Object.fromEntries(
  (Object.keys(roles) as ClientRole[]).flatMap((role) =>
    [false, true].map((isAnonymous) => [
      clientKind(role, isAnonymous),
      { role, readsPrivate: !isAnonymous, ...roles[role] },
    ]),
  ),
) as Readonly<Record<ClientKind, ClientRights>>

/** The rights of the client of a request, a lookup or a report. */
export function rightsOf({ from }: { readonly from: ClientKind }): ClientRights {
  return rights[from]
}
