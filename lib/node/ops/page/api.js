const timeoutMs = 10_000

/** An error response from the ops API. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message)
    this.status = status
  }
}

/** @param {string} path below /api/v1/ */
async function request(path) {
  const response = await fetch(`/api/v1/${path}`, { signal: AbortSignal.timeout(timeoutMs) })
  const body = await response.json().catch(() => null)
  if (response.ok && body !== null) return { body, headers: response.headers }
  throw new ApiError(
    response.status,
    body?.error?.message ?? `the node responded with status ${response.status}`,
  )
}

/**
 * Fetches JSON from the ops API. @throws ApiError, or TypeError on a network failure
 * @template T
 * @param {string} path below /api/v1/
 * @returns {Promise<T>}
 */
export async function getJson(path) {
  return (await request(path)).body
}

/**
 * Fetches one page of a list, with the total count.
 * @template T
 * @param {string} path below /api/v1/
 * @returns {Promise<{ readonly total: number, readonly items: readonly T[] }>}
 */
export async function getList(path) {
  const { body, headers } = await request(path)
  return { total: Number(headers.get('x-total-count') ?? body.length), items: body }
}

/**
 * Like `getJson`, but returns null on status 404.
 * @template T
 * @param {string} path below /api/v1/
 * @returns {Promise<T | null>}
 */
export async function getIfSupported(path) {
  return /** @type {Promise<T>} */ (getJson(path)).catch((error) => {
    if (error instanceof ApiError && error.status === 404) return null
    throw error
  })
}
