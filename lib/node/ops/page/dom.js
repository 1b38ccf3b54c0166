const svgNamespace = 'http://www.w3.org/2000/svg'

/**
 * @typedef {Node | string | number | null | undefined | false} Child
 * @typedef {Readonly<Record<string, string | number | boolean | null | undefined>>} Attributes
 */

/**
 * @param {Element} element
 * @param {Attributes} attributes
 * @param {readonly (Child | readonly Child[])[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === null || value === false) continue
    element.setAttribute(name, value === true ? '' : String(value))
  }
  element.append(...nodesOf(children))
  return element
}

/**
 * Strings always become text nodes, so untrusted names cannot inject markup.
 * @param {readonly (Child | readonly Child[])[]} children
 * @returns {Node[]}
 */
function nodesOf(children) {
  return children.flat().flatMap((child) => {
    if (child === undefined || child === null || child === false || child === '') return []
    return [child instanceof Node ? child : document.createTextNode(String(child))]
  })
}

/**
 * Creates an HTML element, for example `h('p.note', {title: 'why'}, 'text')`.
 * @param {string} name the tag name, followed by dot-separated classes
 * @param {Attributes} [attributes]
 * @param {...(Child | readonly Child[])} children
 */
export function h(name, attributes = {}, ...children) {
  const [tag = 'div', ...classes] = name.split('.')
  const element = document.createElement(tag)
  if (classes.length > 0) element.className = classes.join(' ')
  return fill(element, attributes, children)
}

/**
 * Prevents line breaks inside hyphenated names of up to 20 characters, such as `node-12`.
 * @param {string} text
 */
export const unbroken = (text) =>
  text
    .split(/((?<!\S)(?=\S*-)\S{1,20}(?!\S))/)
    .map((part, index) => (index % 2 === 0 ? part : h('span.word', {}, part)))

/**
 * Creates an SVG element.
 * @param {string} name the tag name, followed by dot-separated classes
 * @param {Attributes} [attributes]
 * @param {...(Child | readonly Child[])} children
 */
export function s(name, attributes = {}, ...children) {
  const [tag = 'g', ...classes] = name.split('.')
  const element = document.createElementNS(svgNamespace, tag)
  if (classes.length > 0) element.setAttribute('class', classes.join(' '))
  return fill(element, attributes, children)
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? (node.getAttribute('data-key') ?? node.id) : '')

/** Attributes that hold user state, which updates must preserve. */
const ownAttributes = new Set(['open'])

/**
 * Reconciles an element's children in place, which preserves focus, selection and scroll position.
 * @param {Element} parent
 * @param {...(Child | readonly Child[])} children
 */
export function update(parent, ...children) {
  let old = parent.firstChild
  for (const fresh of nodesOf(children)) {
    const key = keyOf(fresh)
    let match = old
    if (key !== '') while (match !== null && keyOf(match) !== key) match = match.nextSibling
    if (match === null || match.nodeName !== fresh.nodeName || keyOf(match) !== key) {
      parent.insertBefore(fresh, old)
      continue
    }
    if (match === old) old = match.nextSibling
    else parent.insertBefore(match, old)
    if (!match.isEqualNode(fresh)) become(match, fresh)
  }
  while (old !== null) {
    const next = old.nextSibling
    old.remove()
    old = next
  }
}

/**
 * @param {ChildNode} old
 * @param {Node} fresh must have the same `nodeName`
 */
function become(old, fresh) {
  if (!(old instanceof Element) || !(fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue
    return
  }
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !ownAttributes.has(name)) old.removeAttribute(name)
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !ownAttributes.has(name)) old.setAttribute(name, value)
  }
  update(old, ...fresh.childNodes)
}

/**
 * The element of index.html with this id.
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const element = document.getElementById(id)
  if (element === null) throw new Error(`the page has no element with ID ${id}`)
  return element
}

/**
 * @param {string} name `table`, followed by dot-separated classes
 * @param {readonly string[]} titles of the columns
 * @param {readonly Child[]} rows
 */
export function titledTable(name, titles, rows) {
  const head = titles.map((title) => h('th', { scope: 'col' }, title))
  return h(name, {}, h('thead', {}, h('tr', {}, head)), h('tbody', {}, rows))
}
