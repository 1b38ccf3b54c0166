/** Matches PEM private keys, join tokens (except the all-zero example) and the user information of URLs. */
const secrets =
  /-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)|\b[Kk]10(?!0{16})[0-9a-fA-F]{16,}::[^\s"']*|\b[a-z0-9]{6,16}\.(?!0{32})[A-Za-z0-9]{32,128}\b|(?<=:\/\/)[^\s"'/@]*@/g

/** Redacts recognizable secrets, as a last defence against one that was entered in the wrong place. */
export function withoutSecrets(text: string): string {
  return text.replaceAll(secrets, (secret) => (secret.endsWith('@') ? '…@' : '[hidden]'))
}

/** Removes the credentials from a URL, even from a malformed or truncated one. */
export function withoutPassword(url: string): string {
  return url
    .replace(/^([a-z][a-z0-9+.-]*:\/\/)?.*@/is, '$1…@')
    .replace(/^([a-z][a-z0-9+.-]*:\/\/)[^/@:[]*:(?!\d{1,5}(?:[/?#]|$)).*$/is, '$1…')
}
