/** The codes of the installer's own findings, in the order of docs/reference/errors.md. It also reports the problem codes of a node. */
export const installerCodes = [
  'CLUSTER_MISMATCH',
  'PERMISSION_MISSING',
  'ALREADY_INSTALLED',
  'NAMESPACE_TERMINATING',
  'CHANGED_OUTSIDE_HELM',
  'IMAGE_UNAVAILABLE',
  'IMAGE_VERSION',
  'IMAGE_REPLACED',
  'POD_FAILED',
  'POD_RESTARTED',
  'POD_REJECTED',
  'NODE_SKIPPED',
  'RUNTIME_UNSUPPORTED',
  'PATHS_DIFFER',
  'POLICY_DIFFERS',
  'TRANSFER_FAILED',
] as const
