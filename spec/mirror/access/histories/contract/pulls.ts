import type { ImageView } from '../../../../../lib/base/core/ops-view.ts'
import type { Facts, Outcome } from './facts.ts'
import { compareFailures, type Failure } from './failures.ts'
import type { HistoryImages } from './images.ts'
import { allowedOutcomes, judge, type Observed, type Result, type Violation } from './oracle.ts'
import { promisesIn } from './promises.ts'
import { existingSecrets, type Pull, secretsOf } from './steps.ts'
import { hostsOf } from './upstreams.ts'
import type { ContractWorld } from './world.ts'

const backOffMs = 10_000

/** Plays the kubelet, or a script on a host. */
export class Pulls {
  /** Each node's list of images from just before the outage. It applies until the next step that is no pull. */
  forecasts: (readonly ImageView[])[] = []
  /** The last pull, for the report of a violation. */
  detail = ''
  readonly #world: ContractWorld
  readonly #images: HistoryImages
  readonly #facts: Facts
  #podCount = 0

  constructor(world: ContractWorld, images: HistoryImages, facts: Facts) {
    this.#world = world
    this.#images = images
    this.#facts = facts
  }

  /** One round of the kubelet, which tries each of the pod's secrets. */
  async round(node: number | 'control', pull: Pull, failures: Failure[] = []): Promise<Outcome> {
    const secrets = existingSecrets(pull)
    for (const secret of secrets.length > 0 ? secrets : [undefined]) {
      const cost = this.#world.upstreams.beginPull()
      const onError = (message: string) => void failures.push({ message, ...cost })
      const more = { isRevoked: secret?.isValid === false, onError }
      const id = await this.#world.pull(node, this.#images.nameOf(pull), secret !== undefined, more)
      if (id !== undefined) return this.#images.buildOf(pull, id)
    }
    return undefined
  }

  /** The build that the registry names, although the control cannot download it. */
  #resolvedOnly(pull: Pull): Outcome {
    const { upstreams } = this.#world
    const secrets = existingSecrets(pull)
    // Starling's own request is anonymous, and so can succeed where the pod's credentials fail.
    const logins = 'tag' in pull && secrets.length > 0 ? [false] : []
    if (/^quota$|-download$/.test(upstreams.state.registry))
      logins.push(secrets.some(({ isValid }) => isValid))
    const reference = 'tag' in pull ? pull.tag : this.#images.imageOf(pull).root.digest
    const request = {
      repository: this.#images.pathOf(pull),
      reference,
      role: 'resolve',
      isStarling: true,
    } as const
    const found = hostsOf(this.#facts.endpoints)
      .flatMap((host) =>
        logins.map((hasCredentials) => upstreams.respond(host, { ...request, hasCredentials })),
      )
      .find((response) => typeof response !== 'number')
    return found && this.#images.buildOf(pull, found.descriptor.digest)
  }

  /** Shows the pull's pod in the API server, with the errors of its last round. */
  showPod(pull: Pull, failures: readonly Failure[] = []): void {
    const { node, namespace, policy: pullPolicy = 'Always' } = pull
    if (namespace === undefined) return
    if (failures.length === 0) this.#podCount += 1
    const [name, errors] = [this.#images.nameOf(pull), failures.map(({ message }) => message)]
    const cause = errors.length > 1 ? `[${errors.join(', ')}]` : errors[0]
    this.#world.kubelet?.setPod(node, {
      namespace,
      name: 'pod',
      uid: `pod-${this.#podCount}`,
      pullSecrets: secretsOf(pull).map((secret) => secret.name),
      isFinished: false,
      images: [{ name, isAwaited: true, pullPolicy, hasFailed: cause !== undefined }],
      pullErrors: cause === undefined ? [] : [`Back-off pulling image "${name}": ErrImagePull: ${cause}`],
    })
  }

  async #promisesTo(pull: Pull): Promise<number[][]> {
    const [world, name] = [this.#world, this.#images.nameOf(pull)]
    const reports = {
      listings: [this.forecasts[pull.node] ?? [], await world.images(pull.node)],
      explanation: pull.isExplained ? await world.explain(pull.node, name) : undefined,
    }
    return promisesIn(reports, name, pull, this.#facts, (digest) => this.#images.buildOf(pull, digest) ?? -1)
  }

  async #rehearse(pull: Pull): Promise<Observed['rehearsal']> {
    const [{ node, namespace }, { kubelet }] = [pull, this.#world]
    if (namespace === undefined || kubelet === undefined) return undefined
    const pullSecrets = secretsOf(pull).map(({ name }) => name)
    const pod = { namespace, pullSecrets, hasCredentials: existingSecrets(pull).length > 0 }
    const digest = await kubelet.rehearse(node, this.#images.nameOf(pull), pod)
    return { build: digest === undefined ? undefined : this.#images.buildOf(pull, digest) }
  }

  /** Pulls as the pod's kubelet or a script does, and compares the result with the rules. */
  async attempt(
    pull: Pull,
  ): Promise<{ observed: Observed; result: Result; violation: Violation | undefined }> {
    const [world, facts, { state }] = [this.#world, this.#facts, this.#world.upstreams]
    const [controlFailures, failures]: [Failure[], Failure[]] = [[], []]
    const control = await this.round('control', pull, controlFailures)
    const resolved = control ?? this.#resolvedOnly(pull)
    const observed = {
      control,
      resolved,
      promises: control === undefined ? await this.#promisesTo(pull) : [],
      rehearsal: await this.#rehearse(pull),
    }
    facts.began(pull)
    const allowed = allowedOutcomes(pull, observed, facts)
    if (pull.isBrieflyLimited) state.registry = 'limit'
    let build = await this.round(pull.node, pull, failures)
    state.registry = facts.state
    let backOffs = 0
    // Containerd has ended at the registry's response, so only a retry can succeed.
    const hasEndedEarly = resolved !== control || facts.state === 'maintenance'
    if (build === undefined && !pull.isAbandoned) {
      this.showPod(pull, failures)
      // A script retries only if that can help, which saves real time.
      const backsOff = pull.namespace !== undefined || (!hasEndedEarly && !allowed.includes(undefined))
      // Before a retry, the node learns that a page has overwritten its record of the tag.
      if (backsOff || facts.state === 'maintenance') await world.pass(backsOff ? backOffMs : 1000)
      if (backsOff || hasEndedEarly) build = await this.round(pull.node, pull)
      backOffs += backsOff ? 1 : 0
    } else if (build === undefined && resolved === control && !allowed.includes(undefined)) {
      // The pod is deleted, and its replacement pulls.
      await world.pass(backOffMs)
      build = await this.round(pull.node, pull)
      backOffs += 1
    }
    const result = { build, backOffs }
    this.detail = JSON.stringify({ ...observed, allowed, result }, (_, value) => value ?? 'failure')
    // A simulated containerd has no errors or costs of its own.
    const firstFailures = world.kubelet ? [] : [...controlFailures.slice(0, 1), ...failures.slice(0, 1)]
    const hidesCause = hasEndedEarly || world.layout?.hasSecondEntry === false
    const violation = judge(pull, observed, result, facts) ?? compareFailures(firstFailures, hidesCause)
    facts.ended(pull)
    return { observed, result, violation }
  }
}
