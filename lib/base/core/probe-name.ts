/** Whether a registry name is a probe's. No name below `.invalid` resolves (RFC 6761), and no server can listen on port 0. */
export const isProbeName = (name: string): boolean =>
  /^(?:starling-probe-[0-9a-f]{12}\.invalid|127(?:\.\d+){3}:0)$/.test(name)
