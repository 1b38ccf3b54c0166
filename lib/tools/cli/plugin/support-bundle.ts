import { writeFile } from 'node:fs/promises'
import { gunzipSync } from 'node:zlib'
import { readAtMost } from '../../../base/core/bounded.ts'
import { ignoreErrors, StarlingError } from '../../../base/core/errors.ts'
import { takeOptions } from './command-line.ts'
import { type PodCommand, podFor, requireSuccess, startInPod } from './pod-command.ts'
import { query } from './session.ts'

const idleTimeoutMs = 120_000
const maxBundleBytes = 256 * 2 ** 20

/** `kubectl starling support-bundle`. The log passes through the pod, which redacts it. */
export async function saveBundle(call: PodCommand): Promise<void> {
  const { rest, valuesOf } = takeOptions(call.words, { '--output': 'value' }, 'support-bundle')
  const pod = await podFor(call)
  const log = (...options: readonly string[]) =>
    query(call.tools, ['logs', pod.name, '--container=starling', ...options])
  const logs = await Promise.all([log('--previous', '--tail=2000').catch(() => ''), log('--tail=20000')])
  await using kubectl = await startInPod(call, pod, ['--log', '-', '--output', '-', ...rest])
  kubectl.stdin?.end(logs.join(''))
  const bundle = await readAtMost(kubectl.output(idleTimeoutMs), maxBundleBytes)
  if (bundle !== undefined) await requireSuccess(kubectl)
  // Kubectl can report success after a broken connection.
  if (bundle === undefined || !ignoreErrors(() => gunzipSync(bundle, { maxOutputLength: maxBundleBytes })))
    throw new StarlingError('OPS_UNAVAILABLE', `the bundle from ${pod.node} is incomplete`, {
      hint: 'check the connection, and try again',
    })
  const time = new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')
  const file = valuesOf('--output').at(-1) ?? `starling-support-${pod.node}-${time}.tar.gz`
  if (file === '-') return void process.stdout.write(bundle)
  await writeFile(file, bundle, { mode: 0o600 })
  call.context.write(`Saved ${file}; review it before sharing it\n`)
}
