import type { Server } from 'node:http'

/** An ESM import of `node:http` also loads undici for WebSocket, which costs 15 MiB and 35 ms of CPU at startup. */
export const { Agent, createServer, request } = process.getBuiltinModule('node:http')

/** Stops a server, and closes its connections without waiting for their requests. */
export function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()).closeAllConnections())
}
