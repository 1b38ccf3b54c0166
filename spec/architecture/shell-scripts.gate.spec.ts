import assert from 'node:assert/strict'
import { it } from 'node:test'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import { findShellScripts } from '../support/test-run/shell-lint.ts'

it('ShellCheck accepts every shell script', { skip: skipWithout('shellcheck') }, async () => {
  const { code, stdout, stderr } = await runToEnd('shellcheck', findShellScripts(), { cwd: projectDir })
  assert.equal(code, 0, `${stdout}${stderr}`)
})
