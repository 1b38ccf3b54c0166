// The compiler reports a dropped hook or a duplicate key only where `complete` and `merge` build the object.
// This spec finds the objects of the composition root that bypass them.

import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import type { Node, ObjectLiteralExpression, SourceFile } from 'typescript/ast'
import {
  isCallExpression,
  isNewExpression,
  isObjectLiteralExpression,
  isSpreadAssignment,
} from 'typescript/ast/is'
import { API, type Checker, SymbolFlags } from 'typescript/sync'
import { projectDir } from '../support/project.ts'

const stages = [
  'lib/node/*-stages/*.ts',
  'lib/node/{node,peer-network,image-names,tags,outages,node-membership,upstream}.ts',
  'lib/mirror/wiring/sources.ts',
]

/** The functions and classes that create a part. */
const factory = /^(create|open|keep)[A-Z]|^[A-Z]\w*(?<!Error)$/

function literalsIn(node: Node, found: ObjectLiteralExpression[] = []): ObjectLiteralExpression[] {
  if (isObjectLiteralExpression(node)) found.push(node)
  node.forEachChild((child) => void literalsIn(child, found))
  return found
}

function faultOf(literal: ObjectLiteralExpression, file: SourceFile, checker: Checker): string | undefined {
  if (literal.properties.some(isSpreadAssignment)) return 'replace the spread with merge() or complete()'
  const { parent } = literal
  if (!isCallExpression(parent) && !isNewExpression(parent)) return undefined
  if (!factory.test(file.text.slice(parent.expression.getStart(file), parent.expression.end)))
    return undefined
  const expected = checker.getContextualType(literal)
  const keys = expected === undefined ? [] : checker.getPropertiesOfType(checker.getNonNullableType(expected))
  return keys.some(({ flags }) => flags & SymbolFlags.Optional)
    ? 'these options have optional keys, so pass them through complete()'
    : undefined
}

it('the stages of a node spread no object, and name every option of each part', (t) => {
  const api = new API({ cwd: projectDir })
  t.after(() => api.close())
  const [project] = api.createSnapshot({ openProjects: [join(projectDir, 'tsconfig.json')] }).getProjects()
  const paths = globSync(stages, { cwd: projectDir })
  assert.ok(project !== undefined && paths.length > 20)
  const faults = paths.flatMap((path) => {
    const file = project.program.getSourceFile(join(projectDir, path))
    assert.ok(file !== undefined, path)
    return literalsIn(file).flatMap((literal) => {
      const fault = faultOf(literal, file, project.checker)
      const line = file.text.slice(0, literal.getStart(file)).split('\n').length
      return fault === undefined ? [] : `${path}:${line}: ${fault}`
    })
  })
  assert.deepEqual(faults, [])
})
