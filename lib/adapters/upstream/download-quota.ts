import type { UpstreamHost } from '../../base/core/upstream-host.ts'

const isDockerHub = (host: string) => /(?:^|\.)docker\.(?:io|com)$/.test(host)

/** Docker Hub counts each download of a manifest against a quota, also through a cache. */
export const hasDownloadQuota = (registry: string, hosts: readonly UpstreamHost[]): boolean =>
  isDockerHub(registry) || hosts.some(({ url }) => isDockerHub(new URL(url).hostname))
