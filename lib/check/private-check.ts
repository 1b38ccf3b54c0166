import { registryUrl, tagHosts } from '../config/hosts/asked-hosts.ts'
import type { RegistriesPlan } from '../config/registries-file.ts'
import { forEachBounded } from '../core/bounded.ts'
import { type CheckLine, ok, type Verdict, warning, wrong } from '../core/check-line.ts'
import { isMirrored } from '../core/cluster.ts'
import type { NodeConfig } from '../core/config.ts'
import { isDigest } from '../core/digest.ts'
import type { ImageView, StatusView } from '../core/ops-view.ts'
import { privateProblemCodes } from '../core/private-problem.ts'
import { withoutPassword } from '../core/secret-text.ts'
import type { AskedHost } from '../upstream/anonymous-request.ts'
import { pingRegistry, probeAnyAnonymously } from '../upstream/ask-openly.ts'
import { ignoredProxyProblem } from '../upstream/proxy-for.ts'
import { exposedImagesVerdict } from './exposed-images.ts'
import type { NodeQuestions } from './node-facts.ts'

const concurrency = 32
const maxImages = 100
const what = 'private'
const networkAdvice =
  'configure Starling with the same proxy (HTTPS_PROXY) and CA (NODE_EXTRA_CA_CERTS) as containerd'

/** Checks that registries authorize pulls of private images, and that no setting exposes images or credentials. */
export async function privateLines(
  config: NodeConfig,
  registries: RegistriesPlan,
  ops: Pick<NodeQuestions, 'listImages'>,
  status?: Pick<StatusView, 'registries' | 'privateProblems'>,
): Promise<CheckLine[]> {
  const { private: images = [] } = config
  const isAuto = images === 'auto'
  // Under "*", only the running node knows which registries are in use.
  const inUse = status?.registries.map(({ registry }) => registry) ?? []
  const names = new Set(isAuto ? [...registries.mirrors.names, ...inUse] : images)
  const verdicts =
    status?.privateProblems?.map(({ reason, detail }) => warning(privateProblemCodes[reason], detail)) ?? []
  await forEachBounded(names, concurrency, async (name) => {
    const [registry = ''] = name.split('/')
    if (!isMirrored(registries.mirrors, registry)) {
      verdicts.push(
        warning(
          'PRIVATE_ENTRY_UNMATCHED',
          `${name} is not mirrored: correct it, or add ${registry} to ${registries.file}`,
        ),
      )
      return
    }
    const hosts = await tagHosts(config, registries, registry)
    verdicts.push(
      isAuto ? await autoVerdict(registry, hosts) : await entryVerdict(name, registry, hosts, ops),
    )
  })
  const exposed = await exposedImagesVerdict(config, registries, ops)
  if (exposed !== undefined) verdicts.push(exposed)
  if (isAuto && names.size === 0)
    verdicts.push(
      warning(
        'PRIVATE_UNVERIFIED',
        'private is auto, but no registry is in use yet; check again after the first pull',
      ),
    )
  if (names.size > 0 && config.registry.plainListen !== undefined)
    verdicts.push(
      warning(
        'PRIVATE_NOT_SERVED',
        'registry.plainListen serves no private images, so its clients download them from the registry',
      ),
    )
  const proxy = status === undefined ? ignoredProxyProblem(process.env, process.versions.node) : undefined
  if (proxy !== undefined) verdicts.push(warning('PROXY_IGNORED', proxy))
  verdicts.sort((a, b) => (a.detail < b.detail ? -1 : 1))
  return [...verdicts.map((verdict) => ({ what, ...verdict })), ...redirectLines(config)]
}

function redirectLines({ transfer }: NodeConfig): CheckLine[] {
  if (transfer === undefined || transfer.mode === 'proxy') return []
  const detail = `transfer.mode is ${transfer.mode}: containerd connects directly to peers, so a compromised peer can redirect it and obtain pull credentials for any registry that private does not cover; set transfer.mode to proxy to prevent this`
  return [{ what: 'transfer.mode', ...warning('CREDENTIALS_AT_RISK', detail) }]
}

async function autoVerdict(registry: string, hosts: readonly AskedHost[]): Promise<Verdict> {
  if (hosts.length === 0)
    return warning(
      'PRIVATE_EXPOSED',
      `any pod can pull images of ${registry}: containerd has no upstream endpoint to authorize pulls`,
    )
  const { bypass, failure } = await probe(registry, hosts, undefined)
  if (bypass !== undefined) return warning('PRIVATE_EXPOSED', bypassDetail(registry, bypass))
  if (failure === undefined) return ok(`${registry} determines which of its images are public`)
  return warning(
    'PRIVATE_UNVERIFIED',
    `cannot query ${registry} (${failure}), so images pulled from it are private unless already known to be public; outside an air gap, ${networkAdvice}`,
  )
}

async function entryVerdict(
  name: string,
  registry: string,
  hosts: readonly AskedHost[],
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<Verdict> {
  if (hosts.length === 0) {
    return wrong(
      'PRIVATE_UNENFORCEABLE',
      `every pull of ${name} fails: containerd has no upstream endpoint to authorize it; turn off disable-default-registry-endpoint, or remove ${name} from private`,
    )
  }
  const { items } = await ops.listImages({ search: name, limit: maxImages }).catch(() => ({ items: [] }))
  const image = items.find((item) => `${item.registry}/${item.repository}/`.startsWith(`${name}/`))
  const { bypass, failure, isOpen } = await probe(registry, hosts, image)
  if (bypass !== undefined) return wrong('PRIVATE_UNENFORCEABLE', bypassDetail(name, bypass))
  if (isOpen)
    return warning(
      'PRIVATE_EXPOSED',
      `${registry} requires no credentials, so any pod can pull images of ${name}`,
    )
  if (failure !== undefined)
    return warning(
      'PRIVATE_UNVERIFIED',
      `cannot query ${registry} (${failure}); check the spelling of ${name} in private, or ${networkAdvice}`,
    )
  return ok(
    `${registry} authorizes pulls of ${name}${image === undefined ? ' (no matching image in the cluster yet)' : ''}`,
  )
}

function bypassDetail(name: string, url: string): string {
  return `any pod can pull images of ${name} from ${withoutPassword(url)}, which requires no credentials; remove or protect that endpoint`
}

/** `bypass` is an open endpoint other than the registry itself. `failure` is set if no host responded like a registry. */
async function probe(registry: string, hosts: readonly AskedHost[], image: ImageView | undefined) {
  const results = await Promise.all(hosts.map((host) => anonymousStatus(host, image)))
  const open = hosts.filter((_, index) => results[index] === 200)
  const itself = URL.parse(registryUrl(registry))?.host
  const hasResponded = results.some((result) => result === 200 || result === 401 || result === 403)
  const reasons = results.map((result) => (typeof result === 'number' ? `HTTP ${result}` : result))
  return {
    isOpen: open.length > 0,
    bypass: open.find(({ url }) => URL.parse(url)?.host !== itself)?.url,
    failure: hasResponded ? undefined : [...new Set(reasons)].join(', '),
  }
}

async function anonymousStatus(host: AskedHost, image: ImageView | undefined): Promise<number | string> {
  const answer =
    image && (await probeAnyAnonymously([host], image.repository, image.tag, [image.digest].filter(isDigest)))
  if (answer === 'given') return 200
  return answer === 'refused' ? 401 : pingRegistry(host)
}
