import { isRegistryHost } from '../core/reference.ts'

const maxKeyLength = 300

/**
 * Extracts the registry host from a key in registries.yaml, preserving its case. Pasted URLs and trailing dots are
 * accepted. Returns undefined for an invalid key.
 */
export function hostOfKey(key: string): string | undefined {
  if (key.length > maxKeyLength) return undefined
  const host = key
    .replace(/^https?:\/\//i, '')
    .replace(/\/+$/, '')
    .replace(/\.(?=$|:\d+$)/, '')
  return isRegistryHost(host) ? host : undefined
}

/** Suggests a fix for an invalid host key. */
export function hostKeyHint(key: string): string {
  const host = hostOfKey(key.slice(0, maxKeyLength).replace(/^([a-z]+:\/\/)?([^/]*).*$/i, '$2'))
  if (host !== undefined) return `write ${host}, without scheme and path`
  return key.includes('_')
    ? 'the kubelet and Docker reject an image name whose host has an underscore, so rename the registry'
    : 'write a host with or without a port, such as registry.example.com:5000'
}

/** Formats a `configs` key for a message. Only a valid host is shown, because the key could be a misplaced password. */
export function shownHostKey(key: string): string {
  return key === '*' || (/[.:]/.test(key) && isRegistryHost(key)) ? JSON.stringify(key) : '…'
}
