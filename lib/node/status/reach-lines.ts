import { dirname } from 'node:path'
import { containerdConfigFiles } from '../../adapters/containerd-config/containerd-files.ts'
import { remedyOf } from '../../adapters/containerd-config/registry-advice.ts'
import {
  type CheckLine,
  type CheckResult,
  mirrorBypassed,
  ok,
  warning,
  wrong,
} from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ReachResult } from '../../base/core/reach-test.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'

/**
 * Combines the findings in containerd's configuration with the reach test. A definite result outranks them, and otherwise they stand.
 * @param result undefined while the first attempt runs
 */
export function withReachResult(
  findings: readonly CheckLine[],
  result: ReachResult | undefined,
  config: Pick<NodeConfig, 'certsDir' | 'store'>,
): CheckLine[] {
  const others = result?.state === 'reached' ? findings.flatMap(despiteSuccess) : findings
  return [...others, { what: 'test pull', ...testResult(findings, result, config) }]
}

/** A fault in the files matters only if containerd loads it at its next start. A doubt about them is settled. */
function despiteSuccess(line: CheckLine): CheckLine[] {
  if (line.cost !== mirrorBypassed) return [line]
  if (line.verdict !== 'wrong') return []
  const detail = `it reaches the mirror now, but may not after a restart: ${line.detail}`
  // The other faults would also stop containerd or CRI, so they keep the severity of their codes.
  const milder = line.code === 'CONFIG_PATH_WRONG' && warning('CONFIG_PATH_UNCERTAIN', detail, mirrorBypassed)
  return [{ ...line, verdict: 'warning', detail, ...milder }]
}

function testResult(
  findings: readonly CheckLine[],
  result: ReachResult | undefined,
  { certsDir, store }: Pick<NodeConfig, 'certsDir' | 'store'>,
): CheckResult {
  switch (result?.state) {
    case 'reached':
      return ok('containerd reaches the mirror')
    case 'ignored': {
      const detail = `a test pull ignored the hosts.toml files in ${certsDir}`
      const cause = findings.find(({ cost }) => cost === mirrorBypassed)
      // The status then lists the fault only once, with the finding's exact fix.
      if (cause?.code === 'CONFIG_PATH_WRONG') return wrong('CONFIG_PATH_WRONG', detail)
      const files = store.type === 'containerd' ? containerdConfigFiles(store.socket) : []
      // RKE2 has the socket of K3s, and Talos the usual one.
      const file = files.find((one) => dirname(one) === dirname(certsDir)) ?? files[0] ?? ''
      const fix = cause?.detail ?? remedyOf(deploymentKind(), file, `config_path = "${certsDir}"`)
      return wrong('CONFIG_PATH_WRONG', `${detail}; ${fix}`, mirrorBypassed)
    }
    case 'rejected':
      return wrong('MIRROR_UNREACHABLE', `a test pull failed: ${result.reason}`, mirrorBypassed)
    default: {
      const detail = `not tested, because ${result?.reason ?? 'containerd has not responded yet'}`
      const isHidden =
        deploymentKind() === 'pod' && !findings.some(({ what }) => what === 'config_path of CRI')
      return isHidden
        ? warning('CONFIG_PATH_UNCERTAIN', `${detail}; check on the host that config_path is ${certsDir}`)
        : ok(detail)
    }
  }
}
