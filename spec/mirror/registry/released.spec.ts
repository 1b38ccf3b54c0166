import { type ChunkMap, decodeChunkMap, encodeChunkMap } from '../../../lib/base/core/chunk-map.ts'
import { decodeLocalMap, validPrefixLength } from '../../../lib/mirror/registry/integrity/local-map.ts'
import { chunkMapQuery, chunkMapType } from '../../../lib/mirror/registry/integrity/map-requests.ts'
import { readWithheld } from '../../../lib/mirror/registry/integrity/withheld-file.ts'
import { quarantineFile } from '../../../lib/mirror/routing/quarantine/file.ts'
import { decodeNotice, encodeNotice } from '../../../lib/mirror/routing/quarantine/notice.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { holdsReleased, releasesWith, withFile, writtenBy } from '../../support/released-fixtures.ts'
import { digestOf } from './harness.ts'

const maps = releasesWith('registry').flatMap((release) => writtenBy(release, 'registry', 'chunkMap'))
const { digest } = maps[0]!.value as ChunkMap
const gmacBlob = Buffer.alloc(600_000, 'the blob of the fixtures')

holdsReleased('registry', {
  chunkMap: { read: (bytes) => decodeChunkMap(bytes, digest), write: encodeChunkMap },
  localMap: {
    read(bytes) {
      const { map, blocks, stamp } = decodeLocalMap(bytes, digest)
      return { map, blocks: [...blocks], stamp }
    },
  },
  gmacMap: {
    read: (bytes) => ({
      validBytes: validPrefixLength(decodeLocalMap(bytes, digestOf(gmacBlob)), 0, gmacBlob),
    }),
  },
  mapQuestion: { write: () => `${chunkMapQuery} ${chunkMapType}` },
  notice: { read: decodeNotice, write: encodeNotice },
  quarantine: {
    read: (bytes) => withFile('quarantine', bytes, (dir) => quarantineFile(dir, recordingLog()).load()),
  },
  withheld: { read: (bytes) => withFile('withheld', bytes, readWithheld) },
})
