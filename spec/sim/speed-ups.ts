/**
 * Caches pure functions that every simulated node calls with the same arguments. No result changes. Importing this
 * affects the complete process, so only spec files do, and no module that a benchmark loads.
 */
import crypto, { type KeyObject } from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { base58btc } from 'multiformats/bases/base58'

const maxEntries = 20_000

function cached<Args extends unknown[], Result>(
  compute: (...args: Args) => Result,
  keyOf: (...args: Args) => string,
): (...args: Args) => Result {
  const results = new Map<string, Result>()
  return (...args) => {
    const key = keyOf(...args)
    let result = results.get(key)
    if (result === undefined) {
      if (results.size === maxEntries) results.clear()
      result = compute(...args)
      results.set(key, result)
    }
    return result
  }
}

const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64')
const decode = cached(base58btc.baseDecode, (text) => text)
Object.assign(base58btc, {
  baseEncode: cached(base58btc.baseEncode, textOf),
  baseDecode: (text: string) => decode(text).slice(),
})

// The simulated nodes use only Ed25519, whose public key is `x`.
Object.assign(crypto, {
  verify: cached<[null, Uint8Array, KeyObject, Uint8Array], boolean>(
    crypto.verify,
    (_, data, key, signature) => `${key.export({ format: 'jwk' }).x} ${textOf(signature)} ${textOf(data)}`,
  ),
})
syncBuiltinESMExports()
