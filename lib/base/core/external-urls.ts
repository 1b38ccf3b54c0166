/**
 * Does a manifest or index contain a descriptor with `urls`? Containerd requests such URLs directly, bypassing the mirror.
 * This scans the text because Go's JSON decoder, unlike `JSON.parse`, ignores the case of keys and merges duplicate keys.
 */
export function hasExternalUrls(manifest: Uint8Array): boolean {
  const text = new TextDecoder()
    .decode(manifest)
    .replace(/\\u(?!0022)([\da-f]{4})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  // Containerd reads an embedded manifest without requesting it, so its URLs would never be checked.
  if (/"manifests"\s*:/iu.test(text) && /"data"\s*:\s*(?:"[^"]|\[)/iu.test(text)) return true
  return /"urls"\s*:\s*\[\s*[^\s\]]/iu.test(text)
}
