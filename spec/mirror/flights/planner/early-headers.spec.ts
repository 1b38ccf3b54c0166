import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fc } from '../../../support/fast-check.ts'
import { claimant, first, parent, verdict, verdicts, want } from './claimant-support.ts'
import { key } from './support.ts'

const download = { attempt: 1, isInherited: false }
const firstRequest = { ...key, isResume: false }

test('only a download whose history is known gets early headers', () => {
  for (const isInherited of [false, true])
    assert.equal(claimant().sendHeadersEarly(firstRequest, { ...download, isInherited }), !isInherited)
})

/**
 * Repeats a request as containerd does, and counts the responses that end without data.
 * @param steps for each request, whether the steward defers it or the parent is lost after early headers
 */
function emptyResponses(steps: readonly ('defer' | 'wait')[], isResume: boolean): number {
  const own = claimant()
  let count = 0
  for (const [index, step] of steps.entries()) {
    // The store shows no offset until containerd has received 1 MiB, even if the request is a resume.
    const effects = own.step(
      want(index, { download: { ...download, isEmpty: !isResume }, lost: [parent] }),
      index,
    )
    const [id = 0] = effects.flatMap((one) =>
      one.type === 'send' && one.message.type === 'claim' ? one.message.id : [],
    )
    const { message } = verdict(id, 'follow')
    const given = step === 'wait' ? message : ({ ...message, verdict: 'defer', parent: undefined } as const)
    const [[, result]] = verdicts(own.step({ type: 'message', from: first, message: given }, index)) as [
      [number, string],
    ]
    const request = { ...key, isResume }
    if (result !== 'requeue' && !own.sendHeadersEarly(request, download)) break
    count++
  }
  return count
}

test('a download that was requeued twice still gets early headers', () => {
  assert.equal(emptyResponses(['defer', 'defer', 'wait', 'wait'], false), 3)
})

test('requeues and early headers never add up to the four breaks that fail a pull', async () => {
  const steps = fc.array(fc.constantFrom('defer' as const, 'wait' as const), { minLength: 4, maxLength: 8 })
  // Containerd counts the end of the body before a resume as the first break.
  const property = fc.property(
    steps,
    fc.boolean(),
    (all, isResume) => emptyResponses(all, isResume) + Number(isResume) < 4,
  )
  await fc.assert(property, { seed: 1 })
})
