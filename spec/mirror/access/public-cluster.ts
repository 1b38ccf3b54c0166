import { digestOf, nameOf, startWorld } from './access-world.ts'

export const hourMs = 3_600_000
export const dayMs = 24 * hourMs
export const image = { ...nameOf('1'), digest: digestOf('1') }
export const refusal = { state: 'refused', hasCredentials: false, isDenied: true } as const

/** Two holders of public images, and a node that lacks them. */
export async function startCluster(holds = ['app:1'], exceptions = {}) {
  const world = await startWorld(200, exceptions)
  const [first, second] = [await world.start({ holds }), await world.start({ holds })]
  const other = await world.start({ skewMs: -300_000 })
  await world.run(20_000)
  world.state.requests.length = 0
  const nodes = [first, second, other]
  return Object.assign(world, {
    first,
    second,
    other,
    /** The distinct reasons of all nodes, by tag and by digest. */
    reasons: (tag = '1') => [
      ...new Set(
        nodes.flatMap(({ images }) =>
          [tag, digestOf(tag)].map((reference) => images.accessOfName(nameOf(reference)).reason),
        ),
      ),
    ],
    /** Lets time pass, and then runs the work that is due. */
    async after(ms: number, reply = world.state.script) {
      Object.assign(world.state, { ms: world.state.ms + ms, script: reply })
      await world.run(6_000)
      await world.settled()
    },
  })
}
