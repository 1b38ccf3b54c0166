// The input and output of `planInstall`.

import type { ContainerdEdit } from '../../../adapters/containerd-config/containerd-fix.ts'
import type { RegistryFile } from '../../../adapters/hosts-toml/registry-blocks.ts'
import type { CheckLine } from '../../../base/core/check-line.ts'
import type { ProblemCode } from '../../../base/core/problems.ts'
import type { installerCodes } from './finding-codes.ts'
import type { ChartValues } from './values.ts'

/** Each name except `containerd` is also that of a preset of the chart. */
export type KubeDistribution =
  'k3s' | 'rke2' | 'k0s' | 'talos' | 'bottlerocket' | 'eks' | 'gke' | 'containerd'

/** A Node, as the API server describes it. */
export interface KubeNode {
  readonly name: string
  readonly labels?: Readonly<Record<string, string>> | undefined
  /** Such as `arm64`. */
  readonly architecture?: string | undefined
  readonly isReady: boolean
  /** A condition such as `DiskPressure`, under which the kubelet admits only critical pods. */
  readonly pressure?: string | undefined
  /** Such as `containerd://2.1.4`. */
  readonly runtime: string
  readonly distribution: KubeDistribution
}

export interface ContainerdPaths {
  readonly socket: string
  readonly contentPath: string
  readonly certsDir: string
}

/** A host path that must exist before Starling's pod can start. */
export interface RequiredPath {
  readonly path: string
  /** The chart's value that names it. */
  readonly value: 'trust.kubelet' | 'kubeletDir' | 'extraVolumes'
}

export interface InspectionRequest {
  /** The paths that the values specify. The node detects the others. */
  readonly paths: Partial<ContainerdPaths>
  /** False if the platform configures the mirror instead of Starling. */
  readonly managesHosts: boolean
  /** Whether the plan would turn on `retainLayers` for a node that needs it. */
  readonly retainLayers?: boolean
  readonly ports: readonly number[]
  readonly requiredPaths?: readonly RequiredPath[]
}

/** All that leaves a node during the inspection. It has no field for an endpoint, a header or a file's content. */
export interface NodeInspection {
  /** The version of Starling that ran. */
  readonly version: string
  readonly paths: ContainerdPaths
  readonly isSocketMountShared: boolean
  readonly discardsLayers?: boolean
  /** SOCI downloads all layers itself, and ignores hosts.toml. */
  readonly pullsWithSoci?: boolean
  /** Containerd also takes registry settings from Docker's `certs.d`, which a `_default` in `certsDir` would hide. */
  readonly readsDockerCerts?: boolean
  /** Such as `TCP 5002`. */
  readonly takenPorts: readonly string[]
  /** The required paths that are known not to exist. */
  readonly missingPaths?: readonly RequiredPath[]
  readonly registries: readonly RegistryFile[]
  readonly caFiles: readonly string[]
  readonly containerd: readonly CheckLine[]
  /** The edits that resolve the problems in `containerd`. */
  readonly containerdEdits?: readonly ContainerdEdit[]
}

export interface HelmRelease {
  readonly name: string
  readonly version: string
  /** Only the values that were passed to Helm. */
  readonly values: ChartValues
  /** The content of a directory's manifests. It differs from `values` after an edit of either. */
  readonly written?: { readonly image: string; readonly registries: readonly string[] }
}

/** The chart's `program` value. */
export interface ProgramReference {
  readonly digest: string
  readonly parts: number
  readonly version: string
}

export interface InstallFacts {
  readonly program: ProgramReference
  /** The chart's values.yaml. */
  readonly defaults: ChartValues
  readonly presets: Readonly<Record<string, ChartValues>>
  /** The values from the command line. */
  readonly given: ChartValues
  /** Whether `given.mirrors` has only single entries from `--set`, rather than a complete list. */
  readonly addsMirrors?: boolean
  /** Whether `--set paused=false` was given. A values file may have that value only because it is a copy of the chart's. */
  readonly endsPause?: boolean
  readonly release: HelmRelease | undefined
  /** The release's values over the defaults of its own chart. A directory does not record those. */
  readonly computed?: ChartValues | undefined
  readonly nodes: readonly KubeNode[]
  /** The ports of the running Starling pod, by node. */
  readonly ownPorts: ReadonlyMap<string, readonly number[]>
  /** The nodes whose Starling pod has not started any container. */
  readonly neverStarted?: ReadonlySet<string>
  /** By node. Empty before the inspection. */
  readonly inspections: ReadonlyMap<string, NodeInspection>
  /** The problems that prevented the inspection of other nodes. */
  readonly failures?: readonly InstallFinding[]
}

export type InstallFindingCode = ProblemCode | (typeof installerCodes)[number]

export interface InstallFinding {
  readonly code: InstallFindingCode
  readonly node?: string
  /** The problem and its fix. */
  readonly detail: string
}

export interface InstallPlan {
  readonly distribution: KubeDistribution
  /** The values to pass to Helm. */
  readonly values: ChartValues
  /** `values` over the chart's defaults. */
  readonly effective: ChartValues
  readonly embeddedRegistries: readonly string[]
  /** The registries whose default endpoint will be disabled on every node. */
  readonly blockedRegistries: readonly string[]
  readonly caFiles: readonly string[]
  /** The inspected nodes that can use the mirror. */
  readonly usableNodes: readonly string[]
  /** The nodes that are known to be unable to. */
  readonly unusableNodes: readonly string[]
  /** The nodes that keep their pod despite a problem, so that it may not become ready. */
  readonly excusedNodes: readonly string[]
  /** Any of these prevents the installation. */
  readonly problems: readonly InstallFinding[]
  readonly warnings: readonly InstallFinding[]
}
