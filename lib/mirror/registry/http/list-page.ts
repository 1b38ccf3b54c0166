import { partitionPoint } from '../../../base/core/partition-point.ts'
import type { PageQuery } from './request.ts'

/** The maximum page size. */
export const maxPageNames = 1000

export interface ListPage {
  readonly names: readonly string[]
  /** Value of the `Link` header (RFC 8288) that leads to the next page; undefined on the last one. */
  readonly link: string | undefined
}

/**
 * One page of a list that is sorted by code unit (OCI distribution specification, "Listing Tags").
 * `path` and `registry` make the link to the next page. `n=0` is an empty page without a link.
 */
export function pageOf(
  sorted: readonly string[],
  page: PageQuery,
  path: string,
  registry: string | undefined,
): ListPage {
  const limit = Math.min(page.limit ?? maxPageNames, maxPageNames)
  const { after } = page
  const start =
    after === undefined ? 0 : partitionPoint(sorted.length, (at) => (sorted[at] as string) <= after)
  const names = sorted.slice(start, start + limit)
  const last = names.at(-1)
  if (last === undefined || start + limit >= sorted.length) return { names, link: undefined }
  const query = new URLSearchParams({
    ...(registry === undefined ? {} : { ns: registry }),
    n: String(limit),
    last,
  })
  return { names, link: `<${path}?${query}>; rel="next"` }
}
