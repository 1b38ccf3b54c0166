/**
 * Does a manifest or index contain a descriptor with `urls`, also within embedded `data`? Containerd requests such URLs directly,
 * bypassing the mirror. This scans the text because Go's JSON decoder, unlike `JSON.parse`, ignores the case of keys and merges
 * duplicate keys.
 */
export function hasExternalUrls(manifest: Uint8Array): boolean {
  const text = new TextDecoder()
    .decode(manifest)
    .replace(/\\u(?!0022)([\da-f]{4})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  // Go also accepts embedded data as a list of bytes, which no builder writes.
  if (/"(?:urls|data)"\s*:\s*\[\s*[^\s\]]/iu.test(text)) return true
  // Containerd follows any descriptor with a manifest's media type, even a layer's. Go skips line breaks in Base64.
  return text
    .matchAll(/"data"\s*:\s*"([^"]+)/giu)
    .some(([, data = '']) => hasExternalUrls(Buffer.from(data.replace(/\\[rn]|[^\w+/]/g, ''), 'base64')))
}
