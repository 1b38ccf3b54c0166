/**
 * The public API, for platforms that embed Starling. What is not exported here may change with any version.
 *
 *     const config = createConfig({ bootstrap: ['192.0.2.1:5001'] }, { registries: { mirrors: { 'docker.io': {} } } })
 *     const node = await startNode(config, createLogger({ level: 'info' }))
 *     await node.whenReady()
 *     console.log(node.view.where('docker.io/library/alpine:3.20').verdict)
 *     await node.stop()
 */

export type { ConfigDocument } from './base/config/config-document.ts'
export { type ParseConfigOptions, parseConfig } from './base/config/config-file.ts'
export { readConfig } from './base/config/config-files.ts'
export { type CreateConfigOptions, createConfig } from './base/config/create-config.ts'
export type { RegistriesDocument } from './base/config/registries-schema.ts'
export type { RegistrySummary } from './base/core/cluster.ts'
export type { NodeConfig } from './base/core/config.ts'
export type { StoreStatus } from './base/core/content-store.ts'
export {
  describeError,
  type ErrorCode,
  errorCodes,
  StarlingError,
  StarlingErrors,
} from './base/core/errors.ts'
export type {
  ImageView,
  NodeView,
  PeerView,
  ReadyView,
  RequestView,
  StatusView,
  WhereCode,
  WhereView,
} from './base/core/ops-view.ts'
export type { Logger } from './base/core/ports.ts'
export type { Problem, ProblemCode } from './base/core/problems.ts'
export { createLogger } from './base/system/logger.ts'
export { version } from './base/system/version.ts'
export {
  type InitTrustOptions,
  type InitTrustResult,
  initTrust,
  type TrustNode,
} from './cluster/trust/init.ts'
export { type RunningNode, startNode } from './node/node.ts'
