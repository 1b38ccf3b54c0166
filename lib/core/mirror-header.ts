/** A request header from hosts.toml. It marks a client that uses Starling as a mirror, and logs in at the registry behind it. */
export const mirrorOnlyHeader = 'starling-mirror'
