// A boot entry leads a new node to the other nodes' mirrors. It is the operator's line, so it returns when Starling stops, but it is no
// endpoint of theirs: its responses prove nothing about access or outages.

import { isBootUrl } from '../../base/core/boot-entry.ts'
import type { HostEntry } from './host-entry.ts'

/** The file with the entry's CA and key. Containerd gives no meaning to this extension. */
export const bootKeyName = 'starling-boot.pem'

export const isBootHost = ({ url }: Pick<HostEntry, 'url'>): boolean => url !== undefined && isBootUrl(url)
