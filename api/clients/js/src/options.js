// Validation of optional arguments. None is ignored silently.

// The names that other libraries use for an expiry.
const EXPIRY_NAME = /^ttl|[_-]ttl|expir|max.?age|life.?time|time.?to.?live|^exp$|^[ep]x(at)?$/i
const CAMEL_CASE_TTL = /T(TL|tl)/
// Messages contain names that the caller chooses, so their number needs a limit.
const MAX_WARNINGS = 100

const warnings = new Set()

/**
 * Logs a message, unless it has been logged before.
 * @param {string} message
 */
export function warn(message) {
  if (warnings.has(message)) return
  if (warnings.size === MAX_WARNINGS) warnings.clear()
  warnings.add(message)
  console.warn(`henge-client: ${message}`)
}

/**
 * Returns the name of a value's built-in type, such as "Object" or "Map".
 * @param {unknown} value
 */
export const typeName = value => Object.prototype.toString.call(value).slice('[object '.length, -1)

/**
 * Returns a method's options as an object. In a method that stores values, a number, string or Date in their place
 * was meant as an expiry, and ignoring it would keep the value forever.
 * @param {string} method
 * @param {any} options
 * @returns {Record<string, any>}
 */
export function toOptions(method, options) {
  const type = typeName(options)
  if (type === 'Object' || options == null || options === false || options === '') return options || {}

  const isExpiry = /^(Number|BigInt|String|Date|Temporal\..*)$/.test(type)
  if (isExpiry && ['put', 'patch', 'update', 'batch', 'lock'].includes(method)) {
    throw new TypeError(`the options of ${method} must be an object, not a ${type}; set an expiry with ttl or expiresAt`)
  }
  warn(`${method} ignores its options, which must be an object but have the type ${type}`)
  return {}
}

/**
 * Returns the options with the given names. Any other causes a warning, or a TypeError if it was meant as an expiry.
 * @param {string} method
 * @param {unknown} options
 * @param {string[]} names
 */
export function pickOptions(method, options, names) {
  const given = toOptions(method, options)
  for (const [name, value] of Object.entries(given)) {
    if (names.includes(name) || value == null) continue

    const message = `${method} has no option ${name}; its options are ${names.join(', ')}`
    if (EXPIRY_NAME.test(name) || CAMEL_CASE_TTL.test(name)) throw new TypeError(message)
    warn(message)
  }
  return Object.fromEntries(names.filter(name => given[name] != null).map(name => [name, given[name]]))
}
