// The mutants of `--wiring`. Each one disconnects something, as a careless edit would.

import { globSync } from 'node:fs'
import { parseSync, Visitor } from 'rolldown/utils'
import { projectDir } from '../project.ts'
import type { Mutant, Span } from './mutants.ts'

/** The composition roots and the installer's steps. */
export const wiringFiles = (): string[] =>
  globSync(
    [
      'lib/node/**/*.ts',
      'lib/tools/cli/run-node.ts',
      'lib/tools/cluster-installer/{install,uninstall,pause,rollback,release,preflight,verify,namespace}.ts',
      'lib/tools/cluster-installer/{remove-leftovers,start-task,wait-for-agents,write-manifests,pod/withdraw}.ts',
    ],
    {
      cwd: projectDir,
      // These are services and views with tests of their own.
      exclude: [
        'lib/node/{ops,status}/**',
        'lib/node/{cluster-watch,cpu-watch,hand-over,join-progress,pod-watch,readiness,store-audit}.ts',
      ],
    },
  ).sort()

export interface WiringMutant extends Mutant {
  /** The innermost statement around it, in which the type check would report it. */
  readonly statement: Span
}

/** Tests do not assert on wording, so a call that only produces text has no mutants. */
const producesText = /(?:^|\.)(?:log\.\w+|report|progress|advice\.\w+|problem|someOf|\w*Error)$/
const contains = (outer: Span, inner: Span) => outer.start <= inner.start && inner.end <= outer.end

/**
 * Drops each call whose result is unused, each item of a list, such as a service, and each argument or option. A constant string or
 * number stays. Most of these mutants have a type error; see `wellTyped`.
 */
export function wiringMutantsOf(text: string): WiringMutant[] {
  const found: Mutant[] = []
  const statements: Span[] = []
  const texts: Span[] = []
  const sourceOf = ({ start, end }: Span) => text.slice(start, end)
  const drop = ({ start, end }: Span, replacement: string) => void found.push({ start, end, replacement })

  function dropCall(node: Span & { readonly type: string }): void {
    const call = /^(?:await |void )?([\w#.?]+)(?:<[^(]*>)?\(/.exec(sourceOf(node))?.[1]
    const isCall = ['CallExpression', 'ChainExpression', 'AwaitExpression'].includes(node.type)
    if ((isCall || sourceOf(node).startsWith('void ')) && !producesText.test(call ?? ''))
      drop(node, 'undefined')
  }

  function dropItems(items: readonly (Span | null)[]): void {
    for (const item of items) if (item !== null && !/^['`\d-]/.test(sourceOf(item))) drop(item, '...[]')
  }

  function visitCall(call: Span & { readonly callee: Span; readonly arguments: readonly Span[] }): void {
    const callee = sourceOf(call.callee)
    if (producesText.test(callee)) texts.push(call)
    else dropItems(/\.(?:start|push)$/.test(callee) ? call.arguments : call.arguments.slice(-1))
  }

  const addStatement = (node: Span) => void statements.push(node)
  new Visitor({
    ExpressionStatement(node) {
      addStatement(node)
      dropCall(node.expression)
    },
    VariableDeclaration: addStatement,
    ReturnStatement: addStatement,
    IfStatement: addStatement,
    ForOfStatement: addStatement,
    PropertyDefinition: addStatement,
    TemplateLiteral: (node) => void texts.push(node),
    ArrowFunctionExpression: ({ body }) => dropCall(body),
    CallExpression: visitCall,
    NewExpression: visitCall,
    ArrayExpression: ({ elements }) => dropItems(elements),
    ObjectExpression({ properties }) {
      for (const property of properties) drop(property, '...{}')
    },
  }).visit(parseSync('source.ts', text, { preserveParens: false }).program)
  return found
    .filter((mutant) => !texts.some((span) => contains(span, mutant)))
    .map((mutant) => ({
      ...mutant,
      statement: statements.findLast((span) => contains(span, mutant)) ?? mutant,
    }))
    .sort((a, b) => a.start - b.start || b.end - a.end)
}

/** Like `traced`: the source appends a mutant's index to `traceFile` when it first reaches that mutant. */
export function tracedWiring(text: string, mutants: readonly Mutant[], traceFile: string): string {
  const characters = text.split('')
  for (const [index, { start, replacement }] of [...mutants.entries()].reverse()) {
    const call = `traceMutant(${index})`
    characters[start] = `${replacement.startsWith('...') ? `...${call},` : `${call} &&`} ${characters[start]}`
  }
  return `const tracedMutants = new Set()
function traceMutant(index) {
  if (!tracedMutants.has(index)) process.getBuiltinModule('node:fs').appendFileSync(${JSON.stringify(traceFile)}, index + ' ')
  tracedMutants.add(index)
  return []
}
${characters.join('')}`
}
