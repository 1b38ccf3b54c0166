import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { blankText, importsOf } from '../support/source-text.ts'
import { barrels, importCycles, layerViolations, purityViolations } from './layers.ts'
import { badNames, maxLines, textViolations, tooLong } from './text-rules.ts'

const file = (path: string, text: string) => ({ path, text })

describe('the architecture checker', () => {
  it('finds every form of import, and none in comments and strings', () => {
    const source = `
      import { a } from './a.ts'
      import type {
        B,
      } from "./b.ts"
      import './c.ts'
      export { d } from './d.ts'
      export * from './e.ts'
      const f = await import('./f.ts')
      const g = new Worker(new URL('./g.ts', import.meta.url))
      import h, * as i from 'node:fs'
      // import { no } from './no.ts'
      /* import './no.ts' */
      const text = 'import "./no.ts"'`
    const expected = ['./a.ts', './b.ts', './c.ts', './d.ts', './e.ts', './f.ts', './g.ts', 'node:fs']
    assert.deepEqual(importsOf(source).sort(), expected)
  })

  it('finds code inside template literals and after regular expressions with quotes', () => {
    const code = blankText(
      `const a = \`x \${b(\`\${Date.now()}\`)} "\` + /['"/]/.test(c) + Math.random() // Date.now`,
    )
    assert.match(code, /Date\.now\(\)/)
    assert.match(code, /Math\.random/)
    assert.doesNotMatch(code, /Date\.now$/)
  })

  for (const [from, to] of [
    ['lib/base/core/a.ts', '../../cluster/membership/b.ts'],
    ['lib/cluster/membership/a.ts', '../catalog/b.ts'],
    ['lib/mirror/registry/a.ts', '../../cluster/network/b.ts'],
    ['lib/cluster/network/a.ts', '../../mirror/flights/b.ts'],
    ['lib/images/keep/a.ts', '../prefetch/b.ts'],
    ['lib/node/ops/a.ts', '../b.ts'],
    ['lib/cluster/trust/a.ts', '../../node/b.ts'],
    ['lib/node/a.ts', '../tools/cli/b.ts'],
    ['lib/node/a.ts', '../index.ts'],
    ['lib/node/a.ts', '../../spec/support/b.ts'],
    ['lib/index.ts', './tools/cli/b.ts'],
    ['lib/stray/a.ts', '../base/core/b.ts'],
  ] as const) {
    it(`rejects an import of ${to} from ${from}`, () => {
      assert.equal(layerViolations([file(from, `import { x } from '${to}'`)]).length, 1)
    })
  }

  it('allows imports from lower layers', () => {
    const files = [
      file(
        'lib/mirror/registry/a.ts',
        "import { x } from '../../base/core/b.ts'\nimport { y } from '../../cluster/trust/c.ts'",
      ),
      file('lib/node/a.ts', "import { x } from '../mirror/registry/a.ts'\nimport { y } from './c.ts'"),
      file('bin/starling.ts', "import { x } from '../lib/tools/cli/main.ts'"),
    ]
    assert.deepEqual(layerViolations(files), [])
  })

  it('finds cycles, including type-only and indirect ones', () => {
    const files = [
      file('lib/base/core/a.ts', "import { b } from './b.ts'"),
      file('lib/base/core/b.ts', "import type { C } from './c.ts'"),
      file('lib/base/core/c.ts', "import { a } from './a.ts'"),
    ]
    assert.equal(importCycles(files).length, 1)
    assert.deepEqual(importCycles(files.slice(0, 2)), [])
  })

  for (const bad of [
    "import { readFileSync } from 'node:fs'",
    "import { createLibp2p } from 'libp2p'",
    'const now = Date.now()',
    'const now = new Date()',
    'const now = performance.now()',
    'const chance = Math.random()',
    "import { randomBytes } from 'node:crypto'",
    'setTimeout(() => {}, 1)',
    'const home = process.env.HOME',
    "console.log('x')",
    "posix.resolve('x')",
    `const text = \`\${process.pid}\``,
  ]) {
    it(`rejects in a pure directory: ${bad}`, () => {
      assert.equal(purityViolations([file('lib/cluster/catalog/replica/a.ts', bad)]).length, 1)
      assert.deepEqual(purityViolations([file('lib/cluster/network/a.ts', bad)]), [])
    })
  }

  it('allows computations, strings and comments in a pure directory', () => {
    const text = "import { hash } from 'node:crypto'\n// Date.now() is not used\nconst text = 'process.env'"
    assert.deepEqual(purityViolations([file('lib/cluster/catalog/replica/a.ts', text)]), [])
  })

  it('flags only barrel files', () => {
    const files = [
      file('lib/base/core/a.ts', "// all\nexport { b } from './b.ts'\nexport type { C } from './c.ts'\n"),
      file('lib/base/core/b.ts', "export * from './b.ts'\nexport const x = 1\n"),
      file('lib/base/core/c.ts', "import { b } from './b.ts'\nexport const x = b\n"),
      file('lib/index.ts', "export { b } from './core/b.ts'\n"),
    ]
    assert.deepEqual(barrels(files), ['lib/base/core/a.ts', 'lib/base/core/b.ts'])
  })

  it('finds long files, invalid file names and forbidden text', () => {
    assert.equal(
      tooLong([file('a.ts', 'x\n'.repeat(maxLines + 1)), file('b.ts', 'x\n'.repeat(maxLines))]).length,
      1,
    )
    assert.deepEqual(tooLong([file('c.ts', '/** A comment. */\nx\n'.repeat(maxLines))]), [])
    assert.deepEqual(
      badNames(['lib/base/core/byte-range.ts', 'lib/base/core/byteRange.ts', 'lib/a_b/c.spec.ts']),
      ['lib/base/core/byteRange.ts', 'lib/a_b/c.spec.ts'],
    )
    const bad = [`// ${'TO'}DO: later`, `const x = '/${'home'}/me/x'`, `/${'work'}/x`]
    assert.equal(textViolations(bad.map((text) => file('a.ts', text))).length, bad.length)
    assert.deepEqual(textViolations([file('a.ts', 'methodology of homework/tests')]), [])
  })
})
