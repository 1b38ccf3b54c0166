// A decision is a generator that yields a question for each fact that it needs. It does no I/O itself, so the same code decides a
// pull, whose facts may cost a request, and predicts one from facts that are assumed.

/** Facts by name. Each is a function, because it may concern a build that the decision has chosen. */
type Catalog<Facts> = { [Name in keyof Facts]: (...args: never[]) => unknown }

export interface FactQuestion<Facts> {
  readonly need: keyof Facts
  readonly args: readonly unknown[]
}

export type Asking<Facts, Result> = Generator<FactQuestion<Facts>, Result, unknown>

/** The sources of the facts for a real pull. None may reject. */
export type FactSources<Facts extends Catalog<Facts>> = {
  readonly [Name in keyof Facts]: (
    ...args: Parameters<Facts[Name]>
  ) => ReturnType<Facts[Name]> | Promise<ReturnType<Facts[Name]>>
}

/** Returns the function with which a decision asks for one of these facts. */
export function asker<Facts extends Catalog<Facts>>() {
  return function* <Name extends keyof Facts>(
    need: Name,
    ...args: Parameters<Facts[Name]>
  ): Asking<Facts, ReturnType<Facts[Name]>> {
    return (yield { need, args }) as ReturnType<Facts[Name]>
  }
}

const lookUp = <Facts>(facts: Record<keyof Facts, unknown>, { need, args }: FactQuestion<Facts>) =>
  (facts[need] as (...args: readonly unknown[]) => unknown)(...args)

/** Fetches each fact when the decision asks for it, and no other. */
export async function gather<Facts extends Catalog<Facts>, Result>(
  decision: Asking<Facts, Result>,
  sources: FactSources<NoInfer<Facts>>,
): Promise<Result> {
  let step = decision.next()
  while (!step.done) step = decision.next(await lookUp(sources, step.value))
  return step.value
}

/** Like `gather`, for facts that are known without a wait. */
export function assume<Facts extends Catalog<Facts>, Result>(
  decision: Asking<Facts, Result>,
  facts: NoInfer<Facts>,
): Result {
  let step = decision.next()
  while (!step.done) step = decision.next(lookUp(facts, step.value))
  return step.value
}
