import { type RecordedFiles, restoreFiles } from '../../support/recorded-files.ts'
import { readReleased, releasesWith } from '../../support/released-fixtures.ts'
import { makeTestCluster } from '../../support/test-trust.ts'

/** A `certs.d` that a release's node left when it was killed. */
export interface RecordedCerts {
  readonly release: string
  readonly name: string
  /** Its path below the node's directory. */
  readonly path: string
  readonly mirrors: readonly string[]
  /** The operator's files, before the node started. */
  readonly before: RecordedFiles
  readonly written: RecordedFiles
}

export const recordedCerts = releasesWith('certs-d').flatMap((release) =>
  readReleased<RecordedCerts[]>(release, 'certs-d').map((recorded) => ({ ...recorded, release })),
)

const { serving } = (await makeTestCluster({ nodes: [{ name: 'recorded' }] })).get('recorded') ?? {}

/** @param node the node's directory, and the `host:port` of its mirror */
export const restoreCerts = (
  certsDir: string,
  { written }: RecordedCerts,
  node: { dir: string; mirror: string },
) =>
  restoreFiles(certsDir, written, {
    ...node,
    cluster: node.dir,
    certificate: serving?.certPem.trim() ?? '',
    key: serving?.keyPem.trim() ?? '',
  })
