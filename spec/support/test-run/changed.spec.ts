import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { specsOf, splitAffected } from './changed.ts'

const files: Record<string, string> = {
  'lib/a.ts': "import { b } from './b.ts'",
  'lib/b.ts': '',
  'lib/worker.ts': '',
  'bin/program.ts': "import '../lib/a.ts'",
  'spec/support/program.ts': "export const bin = new URL('../../bin/program.ts', import.meta.url)",
  'spec/a.spec.ts': "import { a } from '../lib/a.ts'",
  'spec/docs.spec.ts': "readFileSync('docs/errors.md')",
  'spec/program.spec.ts': "import { bin } from './support/program.ts'",
  'spec/worker.spec.ts': "new Worker(new URL('../lib/worker.ts', import.meta.url))",
}
const specs = Object.keys(files).filter((path) => path.endsWith('.spec.ts'))
const broken = (...changed: string[]) => specsOf(changed, specs, (path) => files[path])

describe('the specs affected by a change', () => {
  it('include those that import the file directly, transitively, through a worker or through a program', () => {
    assert.deepEqual(broken('lib/b.ts'), ['spec/a.spec.ts', 'spec/program.spec.ts'])
    assert.deepEqual(broken('lib/worker.ts'), ['spec/worker.spec.ts'])
    assert.deepEqual(broken('spec/a.spec.ts'), ['spec/a.spec.ts'])
  })

  it('include those that name a changed page or fixture', () => {
    assert.deepEqual(broken('docs/errors.md'), ['spec/docs.spec.ts'])
    assert.deepEqual(broken('docs/other.md'), [])
  })

  it('include those that read its directory, scan the repository or run a build', () => {
    const others = ['spec/architecture/a.spec.ts', 'spec/integration/a.spec.ts', 'spec/chart.spec.ts']
    const read = (path: string) => (path === others[2] ? "join(projectDir, 'deploy', 'helm')" : '')
    assert.deepEqual(specsOf(['deploy/helm/templates/a.yaml'], others, read), [others[0], others[2]])
    assert.deepEqual(specsOf(['lib/new.ts'], others, read), others.slice(0, 2))
  })

  it('run if they are quick or changed themselves, and are otherwise reported as deferred', () => {
    const changed = ['spec/integration/read-ahead.spec.ts', 'lib/cluster/network/bus.ts']
    const complete = [
      'spec/a.spec.ts',
      'spec/integration/read-ahead.spec.ts',
      'spec/cluster/network/bus.gate.spec.ts',
    ]
    const deferred = ['spec/integration/flood.spec.ts', 'spec/integration/spread.spec.ts']
    assert.deepEqual(splitAffected([...complete, ...deferred], changed, 'quick'), { complete, deferred })
    assert.deepEqual(splitAffected(deferred, changed, 'all'), { complete: deferred, deferred: [] })
  })

  it('are all specs if the dependencies changed, and none if nothing changed', () => {
    assert.deepEqual(broken('package-lock.json'), specs)
    assert.deepEqual(broken(), [])
  })
})
