import { parseSync, Visitor } from 'rolldown/utils'

export interface Span {
  readonly start: number
  readonly end: number
}

/** Replaces one expression in a source file. */
export interface Mutant extends Span {
  readonly replacement: string
}

const comparisons = ['===', '!==', '<', '<=', '>', '>=']
const searches = ['filter', 'find', 'findLast', 'some', 'every']

/** Disables each branch, comparison, predicate and operand of `&&` and `||`, and replaces `every` with `some`. */
export function mutantsOf(text: string): Mutant[] {
  const mutants: Mutant[] = []
  const seen = new Set<Span>()
  function replace(node: Span & { readonly operator?: string }, ...values: readonly boolean[]): void {
    // The mutants of its operands cover a compound condition.
    if (seen.has(node) || node.operator === '&&' || node.operator === '||') return
    seen.add(node)
    for (const value of values) mutants.push({ start: node.start, end: node.end, replacement: String(value) })
  }
  new Visitor({
    IfStatement: ({ test }) => replace(test, false),
    ConditionalExpression: ({ test }) => replace(test, true, false),
    LogicalExpression({ operator, left, right }) {
      if (operator !== '??') for (const operand of [left, right]) replace(operand, operator === '&&')
    },
    BinaryExpression(node) {
      if (comparisons.includes(node.operator)) replace(node, true, false)
    },
    CallExpression({ callee, arguments: [predicate], start, end }) {
      if (callee.type !== 'MemberExpression' || callee.property.type !== 'Identifier') return
      const method = callee.property
      if (
        searches.includes(method.name) &&
        predicate?.type === 'ArrowFunctionExpression' &&
        predicate.expression
      )
        replace(predicate.body, true)
      if (method.name === 'every')
        mutants.push({
          start,
          end,
          replacement: `${text.slice(start, method.start)}some${text.slice(method.end, end)}`,
        })
    },
  }).visit(parseSync('source.ts', text, { preserveParens: false }).program)
  return mutants.sort((a, b) => a.start - b.start || b.end - a.end)
}

export const lineOf = (text: string, offset: number): number => text.slice(0, offset).split('\n').length

/** Every line keeps its number. */
export function mutated(text: string, { start, end, replacement }: Mutant): string {
  const lineBreaks = text.slice(start, end).replace(/[^\n]/g, '')
  return text.slice(0, start) + replacement + lineBreaks + text.slice(end)
}

/**
 * Returns source with the same behaviour, which appends a mutant's index to `traceFile` once that mutant could change a value.
 * A spec that never does so cannot detect the mutant, and need not run with it.
 */
export function traced(text: string, mutants: readonly Mutant[], traceFile: string): string {
  const characters = text.split('')
  for (const [index, { start, end, replacement }] of [...mutants.entries()].reverse()) {
    characters[start] = `traceMutant(${index}, ${JSON.stringify(replacement)}, ${characters[start]}`
    characters[end - 1] += ')'
  }
  return `const tracedMutants = new Set()
function traceMutant(index, replacement, value) {
  if (tracedMutants.has(index) || String(Boolean(value)) === replacement) return value
  tracedMutants.add(index)
  process.getBuiltinModule('node:fs').appendFileSync(${JSON.stringify(traceFile)}, index + ' ')
  return value
}
${characters.join('')}`
}
