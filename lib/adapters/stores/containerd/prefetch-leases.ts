// Only a lease holds a prefetch's blobs and snapshots. It expires, so containerd deletes them by itself if Starling is gone.

import { expiring } from '../../../base/core/image-labels.ts'
import type { ContainerdClient } from './client.ts'
import { collectGarbage } from './image-writer.ts'
import { createLease, deleteLease } from './records.ts'
import { criNamespace } from './timed-pins.ts'

const idLabel = 'starling.io/prefetch'
const idOf = (lease: string) => lease.split('-')[2] ?? ''

type Resource = { readonly id: string; readonly type: 'content' | `snapshots/${string}` }

/**
 * Creates a lease on resources that need not exist yet, and returns its name. A lease cannot be extended, so it replaces the earlier
 * ones of the same prefetch.
 * @param id hexadecimal digits
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function leasePrefetch(
  client: ContainerdClient,
  id: string,
  untilMs: number,
  resources: readonly Resource[],
): Promise<string> {
  const lease = `starling-prefetch-${id}-${untilMs}`
  await createLease(client, criNamespace, lease, { [idLabel]: id, ...expiring(untilMs, 0) })
  for (const resource of resources) await client.change('leaseAdd', { id: lease, resource }, criNamespace)
  for (const other of await client.leases(criNamespace, idLabel, id))
    if (other !== lease) await deleteLease(client, criNamespace, other)
  return lease
}

/**
 * Deletes the leases of the selected prefetches, by default of all.
 * @param collects whether to wait until their space is free
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function releasePrefetches(
  client: ContainerdClient,
  isSelected: (id: string) => boolean = () => true,
  collects = true,
): Promise<void> {
  const leases = (await client.leases(criNamespace, idLabel)).filter((lease) => isSelected(idOf(lease)))
  for (const lease of leases) await deleteLease(client, criNamespace, lease)
  if (collects && leases.length > 0) await collectGarbage(client, criNamespace)
}
