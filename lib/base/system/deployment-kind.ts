import { adviseFor, type Deployment } from '../core/advice.ts'

/** Where Starling runs, which determines the wording of hints. In a pod, users edit chart values instead of files. */
export type Place = 'machine' | 'pod'

/** Detects a pod by an environment variable that Kubernetes sets in every container. */
export const deploymentKind = (): Place =>
  process.env.KUBERNETES_SERVICE_HOST === undefined ? 'machine' : 'pod'

/** Words all further fixes for this process's pod or host, and for the configuration that it has read. */
export function adviseForProcess(files: Omit<Deployment, 'namespace'> = {}): void {
  const namespace = deploymentKind() === 'pod' ? process.env.STARLING_POD_NAMESPACE || 'starling' : undefined
  adviseFor({ namespace, ...files })
}
