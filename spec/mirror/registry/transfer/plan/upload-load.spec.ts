import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  formatUploadLoad,
  parseUploadLoad,
} from '../../../../../lib/mirror/registry/transfer/plan/upload-load.ts'
import { fc } from '../../../../support/fast-check.ts'

const unlimited = Number.POSITIVE_INFINITY
const header = (peers: number, bytesPerSecond = unlimited, bytesPerSecondPerPeer = unlimited) =>
  formatUploadLoad({ peers, requests: 2 * peers }, { bytesPerSecond, bytesPerSecondPerPeer })

test('a holder declares its peers and requests, and the lower of its limits for each of them', () => {
  assert.deepEqual(parseUploadLoad(header(40)), { peers: 40, requests: 80, limitBytesPerSecond: unlimited })
  assert.deepEqual(parseUploadLoad(header(4, 1_000_000)), {
    peers: 4,
    requests: 8,
    limitBytesPerSecond: 250_000,
  })
  assert.deepEqual(parseUploadLoad(header(2, 1_000_000, 300_000)), {
    peers: 2,
    requests: 4,
    limitBytesPerSecond: 300_000,
  })
})

test('a holder from an earlier release may be using the lowest possible limit', () => {
  assert.deepEqual(parseUploadLoad(undefined), { peers: 1, limitBytesPerSecond: 256 * 2 ** 10 })
})

test('a holder need not declare its requests', () => {
  assert.deepEqual(parseUploadLoad('peers=3, limit=5'), { peers: 3, limitBytesPerSecond: 5 })
})

test('any header yields at least one peer and a limit that is not negative', async () => {
  const field = fc.oneof(fc.string(), fc.double().map(String), fc.integer().map(String))
  const property = fc.property(field, field, (peers, limit) => {
    const load = parseUploadLoad(`peers=${peers}, limit=${limit}`)
    return Number.isInteger(load.peers) && load.peers >= 1 && load.limitBytesPerSecond >= 0
  })
  await fc.assert(property, { seed: 1, numRuns: 1000 })
})
