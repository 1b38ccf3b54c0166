import { registryUrl } from '../../adapters/hosts-toml/configured-hosts.ts'
import { unknownHostsProblem } from '../../adapters/hosts-toml/upstream-hosts.ts'
import { diversionIn } from '../../adapters/upstream/host-response.ts'
import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { hasOutageException } from '../../base/core/access-policy.ts'
import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { type CheckLine, type CheckResult, ok, warning, wrong } from '../../base/core/check-line.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { diversionFix } from '../../base/core/diversion.ts'
import type { ImageView, StatusView } from '../../base/core/ops-view.ts'
import { privateProblemCodes } from '../../base/core/private-problem.ts'
import { withoutPassword } from '../../base/core/secret-text.ts'
import { imageAccess } from '../../mirror/access/rules/image-access.ts'
import { exposedImagesResult } from './exposed-images.ts'
import type { NodeQuestions } from './node-facts.ts'
import { openRegistryClient } from './registry-client.ts'

const concurrency = 32
const maxImages = 100
/** The images that are requested from a registry behind an open cache. */
const maxSamples = 8
const what = 'private'

/** Checks that registries authorize pulls of private images, and that no setting exposes images or credentials. */
export async function privateLines(
  config: NodeConfig,
  registries: RegistriesPlan,
  ops: Pick<NodeQuestions, 'listImages'>,
  status?: Pick<StatusView, 'registries' | 'privateProblems'>,
): Promise<CheckLine[]> {
  const { access } = config
  const isAuto = access.mode !== 'list'
  // Under "*", only the running node knows which registries are in use. The installer's test image has a reserved name.
  const inUse =
    status?.registries.map(({ registry }) => registry).filter((name) => name !== 'starling.invalid') ?? []
  const names = new Set(isAuto ? [...registries.mirrors.names, ...inUse] : access.listed)
  const results: CheckResult[] = []
  using client = openRegistryClient(config, registries)
  await forEachBounded(names, concurrency, async (name) => {
    const [registry = ''] = name.split('/')
    if (!isMirrored(registries.mirrors, registry)) {
      results.push(
        warning(
          'PRIVATE_ENTRY_UNMATCHED',
          `${name} is not mirrored: correct it, or add ${registry} to ${registries.file}`,
        ),
      )
      return
    }
    const hosts = await client.hostsOf(registry)
    if (imageAccess(access, { registry, repository: name.slice(registry.length + 1) }).isOpen)
      return void results.push(ok(`any pod can pull images of ${name}: it matches public.repositories`))
    if (hosts?.some(({ hasCredentials }) => hasCredentials) && !hasOutageException(access))
      results.push(nodeCredentialsResult(name))
    if (hosts === undefined) {
      const detail = `cannot test whether ${registry} authorizes pulls of ${name}: ${config.certsDir} has no readable hosts.toml for it; ${advice.configure()}, or list containerd's hosts as endpoint under ${advice.key('mirrors')}`
      if (!isAuto) results.push(warning('REGISTRY_HOSTS_UNKNOWN', detail))
    } else if (hosts.length === 0) results.push(noUpstreamResult(name, isAuto))
    else
      results.push(
        await (isAuto ? autoResult(registry, client, ops) : entryResult(name, registry, client, ops)),
      )
  })
  // A failed probe already has the cause and the fix that the node reports, unless only the request for an image is diverted.
  const probed = results
    .filter(({ code }) => code === 'PRIVATE_UNVERIFIED')
    .map(({ detail }) => diversionFix(detail))
  for (const { reason, detail } of status?.privateProblems ?? [])
    if (reason !== 'unverified-registry' || !probed.includes(diversionFix(detail)))
      results.push(warning(privateProblemCodes[reason], detail))
  const unknownHosts = unknownHostsProblem({ config, registries }, client.registriesWithUnknownHosts())
  if (isAuto && unknownHosts !== undefined) results.push(warning('REGISTRY_HOSTS_UNKNOWN', unknownHosts))
  const exposed = await exposedImagesResult(config, registries, ops)
  if (exposed !== undefined) results.push(exposed)
  if (isAuto && names.size === 0)
    results.push(
      warning(
        'PRIVATE_UNVERIFIED',
        'private is set, but no registry is in use yet; check again after the first pull',
      ),
    )
  if (names.size > 0 && config.registry.plainListen !== undefined)
    results.push(
      warning(
        'PRIVATE_NOT_SERVED',
        'registry.plainListen serves no private images, so its clients download them from the registry',
      ),
    )
  results.sort((a, b) => (a.detail < b.detail ? -1 : 1))
  return results.map((result) => ({ what, ...result }))
}

function nodeCredentialsResult(name: string): CheckResult {
  return warning(
    'PRIVATE_NODE_CREDENTIALS',
    `containerd sends this node's credentials with every pod's pull of ${name}, but peers serve none of its private images in an outage; if those credentials cover all of them, ${advice.publish(name)}, which makes them public`,
  )
}

function noUpstreamResult(name: string, isAuto: boolean): CheckResult {
  return isAuto
    ? warning(
        'PRIVATE_EXPOSED',
        `any pod can pull images of ${name}: containerd has no upstream endpoint to authorize pulls`,
      )
    : wrong(
        'PRIVATE_UNENFORCEABLE',
        `every pull of ${name} fails: containerd has no upstream endpoint to authorize it; remove ${name} from ${advice.key('private')}, or ${advice.set({ 'disable-default-registry-endpoint': null })}`,
      )
}

async function autoResult(
  registry: string,
  client: RegistryClient,
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<CheckResult> {
  const { bypass, failure } = await probe(registry, client, undefined)
  if (bypass !== undefined && (await mayProtectImages(registry, client, ops)))
    return warning('PRIVATE_EXPOSED', bypassDetail(registry, bypass))
  if (failure === undefined) return ok(`${registry} determines which of its images are public`)
  return warning(
    'PRIVATE_UNVERIFIED',
    `cannot query ${registry} (${failure}), so images pulled from it are private unless already known to be public; outside an air gap, ${obstructionAdvice(failure)}`,
  )
}

/** An open cache exposes nothing if the registry behind it serves the same images anonymously. */
async function mayProtectImages(
  registry: string,
  client: RegistryClient,
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<boolean> {
  const itself = (await client.hostsOf(registry))?.filter(({ url }) => isRegistryItself(registry, url)) ?? []
  const { items } = await ops
    .listImages({ search: `${registry}/`, limit: maxImages })
    .catch(() => ({ items: [] }))
  const served = items.filter(
    (item) => item.registry === registry && item.withoutRegistry?.reason === 'public',
  )
  const samples = [...new Map(served.map((item) => [item.repository, item])).values()].slice(0, maxSamples)
  const requests = samples.map(({ repository, digest }) => ({ repository, reference: digest }))
  for (const request of requests.length > 0 ? requests : [undefined])
    if ((await client.findOpenHost(registry, request, itself)).at(-1)?.status !== 200) return true
  return false
}

function isRegistryItself(registry: string, url: string): boolean {
  return URL.parse(url)?.host === URL.parse(registryUrl(registry))?.host
}

async function entryResult(
  name: string,
  registry: string,
  client: RegistryClient,
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<CheckResult> {
  const { items } = await ops.listImages({ search: name, limit: maxImages }).catch(() => ({ items: [] }))
  const image = items.find((item) => `${item.registry}/${item.repository}/`.startsWith(`${name}/`))
  const { bypass, failure, isOpen } = await probe(registry, client, image)
  if (bypass !== undefined) return wrong('PRIVATE_UNENFORCEABLE', bypassDetail(name, bypass))
  if (isOpen)
    return warning(
      'PRIVATE_EXPOSED',
      `${registry} requires no credentials, so any pod can pull images of ${name}`,
    )
  if (failure !== undefined)
    return warning(
      'PRIVATE_UNVERIFIED',
      `cannot query ${registry} (${failure}); check the spelling of ${name} in private, or ${obstructionAdvice(failure)}`,
    )
  return ok(
    `${registry} authorizes pulls of ${name}${image === undefined ? ' (no matching image in the cluster yet)' : ''}`,
  )
}

function bypassDetail(name: string, url: string): string {
  return `any pod can pull images of ${name} from ${withoutPassword(url)}, which requires no credentials; if it serves private images, remove or protect that endpoint`
}

/** `bypass` is an open endpoint other than the registry itself. `failure` is set if no host responded like a registry. */
async function probe(registry: string, client: RegistryClient, image: ImageView | undefined) {
  const request = image && { repository: image.repository, reference: image.tag || image.digest }
  const responses = await client.findOpenHost(registry, request)
  const results = responses.map(({ status }) => status)
  const open = responses.flatMap(({ host, status }) => (status === 200 ? [host] : []))
  const hasResponded = results.some((result) => result === 200 || result === 401 || result === 403)
  const reasons = results.map((result) => (typeof result === 'number' ? `HTTP ${result}` : result))
  return {
    isOpen: open.length > 0,
    bypass: open.find(({ url }) => !isRegistryItself(registry, url))?.url,
    failure: hasResponded ? undefined : (diversionIn(responses) ?? [...new Set(reasons)].join(', ')),
  }
}
