const sizeUnits = /** @type {const} */ ([
  ['TiB', 2 ** 40],
  ['GiB', 2 ** 30],
  ['MiB', 2 ** 20],
  ['KiB', 2 ** 10],
])

/**
 * Formats a size such as `64 MiB`, with a non-breaking space.
 * @param {number} sizeBytes
 */
export function sizeText(sizeBytes) {
  for (const [unit, bytes] of sizeUnits) {
    const amount = sizeBytes / bytes
    if (amount >= 1)
      return `${amount >= 100 ? Math.round(amount) : Number(amount.toPrecision(2))}\u00a0${unit}`
  }
  return `${Math.round(sizeBytes)}\u00a0B`
}

/**
 * `1 node`, `3 nodes`
 * @param {number} count
 * @param {string} one
 * @param {string} [many]
 */
export function counted(count, one, many = `${one}s`) {
  return `${count.toLocaleString('en')}\u00a0${count === 1 ? one : many}`
}

/**
 * Returns a rounded percentage that reaches 100 only on completion.
 * @param {number} part
 * @param {number} whole
 */
export function percent(part, whole) {
  if (whole <= 0) return 0
  const share = (100 * part) / whole
  return part < whole ? Math.min(99, Math.round(share)) : 100
}

/**
 * Returns the domain suffix common to all node names, such as `.eu-central-1.compute.internal`.
 * The dashboard hides it to keep names short.
 * @param {readonly string[]} names
 */
export function commonDomain(names) {
  const [first = ''] = names
  const domain = first.includes('.') ? first.slice(first.indexOf('.')) : ''
  return names.length > 1 && names.every((name) => name.endsWith(domain) && name !== domain) ? domain : ''
}

/**
 * @param {string} name
 * @param {string} domain the result of `commonDomain`
 */
export const withoutDomain = (name, domain) =>
  domain !== '' && name.endsWith(domain) ? name.slice(0, -domain.length) : name

/**
 * `a`, `a and b`, `a, b and 7 more`
 * @param {readonly string[]} names
 * @param {number} [most]
 * @param {number} [total] the full count if `names` is truncated
 */
export function someOf(names, most = 3, total = names.length) {
  if (total > most) {
    const shown = names.slice(0, most - 1)
    return `${shown.join(', ')} and ${(total - shown.length).toLocaleString('en')} more`
  }
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

/**
 * Abbreviates digests to 12 hexadecimal digits, as the CLI does.
 * @param {string} text
 */
export const shortDigests = (text) => text.replace(/(\bsha256:[0-9a-f]{12})[0-9a-f]{52}\b/g, '$1')

/**
 * Formats a local time such as `21:04`, and adds the date unless it is today.
 * @param {string | number} when
 * @param {boolean} [seconds]
 */
export function timeText(when, seconds = false) {
  const date = new Date(when)
  const time = date.toLocaleTimeString('en-GB', {
    hour: '2-digit',
    minute: '2-digit',
    ...(seconds ? { second: '2-digit' } : {}),
  })
  if (date.toDateString() === new Date().toDateString()) return time
  return `${date.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })}, ${time}`
}

/**
 * Converts the UTC times in a message to the browser's time zone.
 * @param {string} text
 */
export function withLocalTimes(text) {
  const today = new Date().toISOString().slice(0, 10)
  return text.replace(/(?:(\d{4}-\d\d-\d\d) )?(\d\d:\d\d:\d\d) UTC/g, (_, day = today, time) =>
    timeText(`${day}T${time}Z`, true),
  )
}
