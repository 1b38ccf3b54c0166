/** A request header from hosts.toml. It marks a client that uses Starling as a mirror, and logs in at the registry behind it. */
export const mirrorOnlyHeader = 'starling-mirror'

/** An alias of `/v2` for the entry in hosts.toml that containerd reaches only after it has failed at the registry. */
export const secondEntryPath = '/after'

/** A request header from hosts.toml. It marks a client whose file has that second entry. */
export const secondEntryHeader = 'starling-second-entry'

/** Identifies Starling's own requests. See `ClientRole`. */
export const fromStarlingHeader = 'starling-exact'

/** Beside `fromStarlingHeader`, this replaces the `ns` that containerd derives from a probe's name. */
export const registryHeader = 'starling-registry'
