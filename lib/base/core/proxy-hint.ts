// A failed direct connection may only mean that Starling lacks containerd's proxy, so its description ends with a hint.
// A report that knows better, or that has a separate field for the fix, removes the hint.

export const proxyHint = 'if containerd reaches it through a proxy, set the same HTTPS_PROXY for Starling'

export const withProxyHint = (failure: string): string => `${failure}; ${proxyHint}`

export const withoutProxyHint = (failure: string): string => failure.replaceAll(withProxyHint(''), '')
