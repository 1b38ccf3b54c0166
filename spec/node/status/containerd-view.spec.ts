import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ok, warning, wrong } from '../../../lib/base/core/check-line.ts'
import {
  bypassReason,
  type ContainerdSources,
  containerdView,
  costProblems,
} from '../../../lib/node/status/containerd-view.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'

const credentials = await makeTestCredentials()
const registry = { listen: [{ host: '0.0.0.0', port: 6443 }] }

const sources = (type: string, contentProblem?: string, more: object = {}, nowMs = Date.now()) =>
  ({
    settings: { current: () => ({ config: { store: { type }, registry, ...more } }) },
    credentials: { current: () => credentials },
    clock: { wallMs: () => nowMs },
    pulls: { lines: () => [] },
    hosts: { bypassWarning: () => undefined },
    containerd: {
      lines: () => [
        {
          what: 'config_path of CRI',
          ...wrong('CONFIG_PATH_WRONG', 'config_path is not set in /c.toml; set it', 'passed-by'),
        },
        { what: 'config_path of transfers', ...warning('CONFIG_PATH_UNCERTAIN', 'it is /a') },
        { what: 'unpacked layers', ...ok('layers are kept') },
      ],
    },
    mirror: { network: () => ({ store: { status: () => ({ contentProblem }) } }) },
  }) as unknown as ContainerdSources

it('derives mirror bypass and content access problems from a single list', () => {
  const lines = containerdView(sources('containerd', 'permission denied on /srv/c'))
  const told = costProblems(lines)
  assert.deepEqual(
    told.map(({ code }) => code),
    ['CONFIG_PATH_WRONG', 'CONTENT_UNREADABLE'],
  )
  assert.match(told[0]?.message ?? '', /\/c\.toml/)
  assert.match(told[1]?.message ?? '', /\/srv\/c/)
  assert.equal(bypassReason(lines), told[0]?.message)
  assert.equal(bypassReason(lines?.slice(1)), undefined)
  assert.equal(containerdView(sources('oci-layout')), undefined)
})

it('reports a certificate that has expired or lacks the address in hosts.toml, unless containerd uses plain HTTP', () => {
  const costOf = (config: object, nowMs?: number) =>
    containerdView(sources('containerd', undefined, config, nowMs))?.find(
      ({ what }) => what === 'certificates',
    )?.cost
  const listen = [{ host: '192.0.2.7', port: 6443 }]
  const plain = { registry: { listen, plainListen: { host: '127.0.0.1', port: 5004 } } }
  assert.equal(costOf({}), undefined)
  assert.equal(costOf({ registry: { listen: [{ host: '::1', port: 6443 }] } }), undefined)
  assert.equal(costOf({}, Date.UTC(2999)), 'passed-by')
  assert.equal(costOf({ registry: { listen } }), 'passed-by')
  assert.equal(costOf(plain), undefined)
  assert.equal(costOf({ ...plain, manageHosts: true }), 'passed-by')
})
