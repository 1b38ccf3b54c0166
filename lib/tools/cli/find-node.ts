import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import type { Command } from 'commander'
import { createOpsClient, type OpsClient } from '../../adapters/ops-client/client.ts'
import { defaultConfigFile } from './context.ts'

export interface NodeOptions {
  readonly socket?: string | undefined
  readonly config?: string | undefined
}

export const defaultSocket = '/run/starling/ops.sock'

/** Adds `--socket` and `--config`, which select the node to query. */
export function addNodeOptions(command: Command): Command {
  return command
    .option('--socket <path>', `node socket (default: ops.socket, or ${defaultSocket})`)
    .option('--config <file>', `configuration file (default: ${defaultConfigFile})`)
}

/**
 * @param timeoutMs timeout per request; defaults to the client's timeout
 * @throws StarlingError, StarlingErrors CONFIG_INVALID
 */
export async function findNode(options: NodeOptions, timeoutMs?: number): Promise<OpsClient> {
  return createOpsClient(await findSocket(options), timeoutMs)
}

/**
 * Resolves the socket path from `--socket`, then the configuration, then the default. A node keeps running when its
 * file becomes invalid, so such a file is an error only if it leads to no socket.
 * @throws StarlingErrors CONFIG_INVALID
 */
export async function findSocket(options: NodeOptions): Promise<string> {
  if (options.socket !== undefined) return options.socket
  const file = options.config ?? (existsSync(defaultConfigFile) ? defaultConfigFile : undefined)
  if (file === undefined) return defaultSocket
  const { readConfig } = await import('../../base/config/config-files.ts')
  try {
    return (await readConfig(file)).ops.socket
  } catch (error) {
    const socket = await socketIn(file).catch(() => undefined)
    if (socket === undefined || !existsSync(socket)) throw error
    return socket
  }
}

/** Reads only `ops.socket`, as far as the YAML can be parsed. */
async function socketIn(file: string): Promise<string> {
  const { parseDocument } = await import('yaml')
  const { readSmallFile } = await import('../../base/config/config-files.ts')
  const { parseConfig } = await import('../../base/config/config-file.ts')
  const { decodeText } = await import('../../base/system/decode-text.ts')
  const { content } = await readSmallFile(file, 'CONFIG_INVALID')
  const socket = parseDocument(decodeText(content, file, 'CONFIG_INVALID')).getIn(['ops', 'socket'])
  const hostEnvironment = { hostname: 'node', folder: dirname(resolve(file)), variables: process.env }
  return parseConfig(JSON.stringify({ ops: { socket } }), file, hostEnvironment).ops.socket
}
