import assert from 'node:assert/strict'
import { it } from 'node:test'
import { SharedDirectory } from '../../../lib/adapters/hosts-toml/shared-directory.ts'

/** Polls one directory every two seconds. */
function simulate() {
  const nodes = new Map(['a', 'b'].map((name) => [name, new SharedDirectory()]))
  const state = { owner: 'an old node', nowMs: 0, replacements: 0 }
  const poll = (names: readonly string[], seconds: number, isWritable = true) => {
    const conflicts = new Map<string, string | undefined>()
    for (const endMs = state.nowMs + seconds * 1000; state.nowMs < endMs; state.nowMs += 2000)
      for (const [name, node] of [...nodes].filter(([name]) => names.includes(name))) {
        const { conflict, yields } = node.observe(
          name,
          state.owner === name ? [] : [state.owner],
          state.nowMs,
        )
        conflicts.set(name, conflict)
        if (yields || !isWritable) continue
        if (state.owner !== name) state.replacements += 1
        state.owner = name
        node.updated(state.nowMs)
      }
    return [...conflicts.values()]
  }
  return { state, poll }
}

it('sees no conflict in the files of an earlier node, even if they cannot be replaced', () => {
  assert.deepEqual(simulate().poll(['a'], 10), [undefined])
  assert.deepEqual(simulate().poll(['a'], 10, false), [undefined])
})

it('reports a second node on both, and rarely replaces its files', () => {
  const { state, poll } = simulate()
  for (let round = 0; round < 60; round++) assert.deepEqual(poll(['a', 'b'], 10), ['b', 'a'])
  assert.ok(state.replacements < 50, `${state.replacements} replacements in ten minutes`)
})

for (const name of ['a', 'b'])
  it(`ends the conflict once only ${name} remains`, () => {
    const { state, poll } = simulate()
    poll(['a', 'b'], 10)
    assert.deepEqual([poll([name], 120), state.owner], [[undefined], name])
  })
