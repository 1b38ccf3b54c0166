/** An ESM import of `node:http` also loads undici for WebSocket, which costs 15 MiB and 35 ms of CPU at startup. */
export const { Agent, createServer, request } = process.getBuiltinModule('node:http')
