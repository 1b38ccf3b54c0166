import { createFlowMemory, SharedFlow } from '../../../../lib/mirror/registry/transfer/shared-flow.ts'

/** The transfer counters of a node with one worker. */
export const singleFlow = (): SharedFlow => new SharedFlow(createFlowMemory(1), 0)
