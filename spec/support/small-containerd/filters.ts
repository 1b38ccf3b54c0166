const selector = /([\w.]+?)(?:\."([^"]*)")?(?:(==|!=|~=)("(?:[^"\\]|\\.)*"|[^,]*))?(?:,|$)/gy

/** Whether a record matches any of containerd's filters, such as `labels."a"==b,target.digest`. No filter selects everything. */
export function matches(record: object, filters: readonly string[] = []): boolean {
  return filters.length === 0 || filters.some((filter) => matchesAll(record, filter))
}

function matchesAll(record: object, filter: string): boolean {
  const selectors = [...filter.matchAll(selector)]
  if (selectors.map(([text]) => text).join('') !== filter) throw new Error(`invalid filter ${filter}`)
  return selectors.every(([, path = '', key, operator, operand = '']) => {
    const keys = [...path.split('.'), ...(key === undefined ? [] : [key])]
    const value = String(keys.reduce<unknown>((parent, name) => Object(parent)[name], record) ?? '')
    const wanted: string = operand.startsWith('"') ? JSON.parse(operand) : operand
    if (operator === undefined) return value !== ''
    return operator === '~=' ? new RegExp(wanted).test(value) : (value === wanted) === (operator === '==')
  })
}
