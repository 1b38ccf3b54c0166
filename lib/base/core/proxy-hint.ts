// If Starling cannot connect directly to a registry, the cause may only be that it lacks containerd's proxy. The error's description
// therefore ends with a hint to set the proxy. A report removes that hint if it knows that the proxy is not the cause, or if it has a
// separate field for the fix.

export const proxyHint = 'if containerd reaches it through a proxy, set the same HTTPS_PROXY for Starling'

export const withProxyHint = (failure: string): string => `${failure}; ${proxyHint}`

export const withoutProxyHint = (failure: string): string => failure.replaceAll(withProxyHint(''), '')
