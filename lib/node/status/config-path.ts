import { registryUrl } from '../../config/hosts/asked-hosts.ts'
import type { ContainerdWatch } from '../../containerd-config/containerd-watch.ts'
import type { ExplainedHosts } from './explain-hosts.ts'

/** Corrects the explanation if containerd's `config_path` does not include the hosts.toml directory. */
export async function adjustForConfigPath(
  explained: ExplainedHosts,
  containerd: Pick<ContainerdWatch, 'lines' | 'look'>,
  registry: string,
): Promise<ExplainedHosts> {
  if (!explained.asksMirror) return explained
  await containerd.look()
  const doubts = containerd.lines().filter(({ cost }) => cost === 'passed-by')
  const doubt = doubts.find(({ verdict }) => verdict === 'wrong') ?? doubts[0]
  if (doubt === undefined) return explained
  const { step } = explained
  const text = doubt.detail
  return doubt.verdict === 'wrong'
    ? {
        step: { ...step, state: 'bad', code: 'config-path', text },
        next: [registryUrl(registry)],
        asksMirror: false,
      }
    : {
        ...explained,
        step: { ...step, state: 'warning', code: 'config-path', text: `${step.text}; ${text}` },
      }
}
