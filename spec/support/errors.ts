import assert from 'node:assert/strict'
import type { ErrorReason } from '../../lib/base/core/error-reason.ts'
import {
  type ErrorCode,
  type FilePosition,
  StarlingError,
  systemErrorCode,
} from '../../lib/base/core/errors.ts'

/** The facts about an error that a test relies on. Absent fields are not checked. */
export interface ExpectedError extends Partial<FilePosition> {
  readonly code?: ErrorCode
  readonly reason?: ErrorReason
  /** The code of the underlying system error, such as `ELOOP`. */
  readonly systemCode?: string
  /** Paths, keys and actual values that the printed error must contain. */
  readonly values?: readonly (string | RegExp)[]
}

/** Asserts that a message contains each value, whatever its wording. */
export function assertMentions(text: string, ...values: readonly (string | RegExp)[]): void {
  for (const value of values) {
    const isMentioned = typeof value === 'string' ? text.includes(value) : value.test(text)
    assert.ok(isMentioned, `${value} is missing from: ${text}`)
  }
}

/** Asserts that a StarlingError has these facts, and prints as one line. */
export function assertError(error: unknown, { values = [], ...expected }: ExpectedError): true {
  assert.ok(error instanceof StarlingError, String(error))
  const { code, reason, position, cause } = error
  const actual = { code, reason, ...position, systemCode: systemErrorCode(cause) }
  const printed = error.format()
  assert.partialDeepStrictEqual(actual, expected, `${JSON.stringify(actual)}: ${printed}`)
  assert.doesNotMatch(printed, /\p{Cc}/u)
  assertMentions(printed, ...values)
  return true
}

/** A validator for `assert.throws` and `assert.rejects`. */
export const errorWith = (expected: ExpectedError) => (error: unknown) => assertError(error, expected)
