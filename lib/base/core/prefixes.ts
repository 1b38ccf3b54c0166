/** Whether a repository matches one of the canonical entries `registry` or `registry/prefix`. Only whole components match. */
export function isUnderPrefix(entries: readonly string[], registry: string, repository: string): boolean {
  return entries.some((entry) => `${registry}/${repository}/`.startsWith(`${entry}/`))
}
