// The reasons for which a node refuses an image of an order.

import { advice } from '../../../base/core/advice.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { bytesLeftAfter, type DiskUsage, estimateDiskBytes } from '../../../base/core/disk-space.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { formatSize } from '../../../base/core/units.ts'

/** @throws StarlingError DISK_FULL if the missing bytes of an image would exceed the disk limit, once unpacked */
export function checkDiskSpace(
  missingBytes: number,
  disk: DiskUsage | undefined,
  maxDiskPercent: number,
): void {
  if (bytesLeftAfter(disk, maxDiskPercent, missingBytes) >= 0) return
  const neededBytes = estimateDiskBytes(missingBytes)
  throw new StarlingError(
    'DISK_FULL',
    `the image needs about ${formatSize(neededBytes)}, which would raise disk usage above ${maxDiskPercent}%`,
  )
}

/** @throws Error if the node would move the tag back to an imported build */
export function checkImport(name: string, digest: Digest, imported: Digest | undefined): void {
  if (imported === undefined || imported === digest) return
  const removal = advice.either({
    pod: advice.plugin(`remove ${name}`),
    host: `starling remove ${name} on the node that has imported it`,
  })
  throw new Error(`an import points this tag to ${imported}; to end it, run ${removal}`)
}
