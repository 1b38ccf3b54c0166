import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import { endBy, startOwned } from '../../support/processes.ts'

/** A listener that never accepts, so two connections fill its backlog. */
const script = `
  const server = require('node:net').createServer().listen({ host: process.argv[1], port: 0, backlog: 1 }, () => {
    require('node:fs').writeSync(1, String(server.address().port))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  })`

/** A port whose host drops every attempt to connect, as a firewall does. */
export async function silentPort(host: string): Promise<AsyncDisposable & { readonly endpoint: Endpoint }> {
  const child = startOwned(process.execPath, ['-e', script, host], { stdio: ['ignore', 'pipe', 'inherit'] })
  const [port] = await once(child.stdout!, 'data')
  const endpoint = { host, port: Number(port) }
  const queued: Socket[] = [1, 2].map(() => connect(endpoint))
  await Promise.all(queued.map((socket) => once(socket, 'connect')))
  return {
    endpoint,
    async [Symbol.asyncDispose]() {
      for (const socket of queued) socket.on('error', () => {}).destroy()
      await endBy(child, 'SIGKILL')
    },
  }
}
