/**
 * The common name of a loopback certificate. A node signs one with its client key and writes it to hosts.toml. Only that node's mirror
 * accepts it, and only from the node itself.
 */
export const loopbackCommonName = 'starling loopback'
