// Helm's record of a revision contains its chart, but no Helm command returns that. With it, the plugin can restore
// a version other than its own. Helm 3 and 4 store a record in a Secret, as gzipped JSON in Base64.

import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { StarlingError } from '../../base/core/errors.ts'
import type { Revision } from './plan/history.ts'
import type { SecretObject } from './plan/objects.ts'
import { resumedValues } from './plan/paused.ts'
import type { ChartValues } from './plan/values.ts'
import type { ClusterTools } from './tools.ts'

const maxRecordBytes = 64 * 2 ** 20

type ChartFiles = readonly { readonly name: string; readonly data: string | null }[] | null

/** The schema and each file's data are in Base64. */
export interface StoredChart {
  readonly metadata: { readonly appVersion: string }
  readonly values: ChartValues
  readonly schema: string | null
  readonly templates: ChartFiles
  readonly files: ChartFiles
}

export interface HelmRecord extends Revision {
  readonly secret: string
  readonly chart: StoredChart
}

/**
 * Reads a release's history, from its oldest revision. It is empty if `HELM_DRIVER` stores the records elsewhere.
 * @throws StarlingError INSTALL_FAILED
 */
export async function readRecords(tools: ClusterTools, release: string): Promise<HelmRecord[]> {
  const secrets = await tools.list<SecretObject>('secrets', `--selector=owner=helm,name=${release}`)
  return secrets.map(decodeRecord).sort((a, b) => a.number - b.number)
}

function decodeRecord({ metadata, data }: SecretObject): HelmRecord {
  try {
    const packed = Buffer.from(atob(data?.release ?? ''), 'base64')
    const text = gunzipSync(packed, { maxOutputLength: maxRecordBytes }).toString()
    const { version, info, config, chart } = JSON.parse(text)
    return {
      secret: metadata.name,
      number: version,
      version: chart.metadata.appVersion,
      status: info.status,
      description: info.description ?? '',
      values: config ?? {},
      chart,
    }
  } catch (cause) {
    // The parser's message could quote a credential.
    throw new StarlingError('INSTALL_FAILED', `cannot read Helm's record ${metadata.name}`, {
      hint: `if it is damaged, run kubectl delete secret -n ${metadata.namespace} ${metadata.name}`,
      cause,
    })
  }
}

/** Writes a stored chart into an empty directory. */
export async function writeChart(dir: string, chart: StoredChart): Promise<void> {
  const schema = chart.schema ? [{ name: 'values.schema.json', data: chart.schema }] : []
  for (const { name, data } of [...(chart.templates ?? []), ...(chart.files ?? []), ...schema]) {
    // The name comes from the cluster, and must not lead out of the directory.
    const path = join(dir, join('/', name))
    await mkdir(dirname(path), { recursive: true })
    await writeFile(path, data ?? '', 'base64')
  }
  await writeFile(join(dir, 'Chart.yaml'), JSON.stringify(chart.metadata))
  // `helm upgrade --reuse-values` stores the previous values as the chart's defaults, with any pause and credentials.
  const defaults = { ...resumedValues(chart.values), paused: false }
  await writeFile(join(dir, 'values.yaml'), JSON.stringify(defaults), { mode: 0o600 })
}
