// Conversion between values and stored bytes, which rejects what JSON would silently change.
//
// An integer that a number cannot hold safely is a bigint if its JSON has only digits, and a number if that has a fraction
// or an exponent. Both types therefore survive a round trip.

import { typeName } from './options.js'

/** @import { Key } from './types.js' */

export const JSON_TYPE = 'application/json'
// Escapes and quotes are matched separately, because a pattern for whole strings overflows the stack on long ones.
const TOKEN = /\\.|"|-?\d[\d.eE+-]*/g
// A double preserves every number with up to 15 digits and an exponent of up to two.
const MAY_BE_ROUNDED = /[\d.]{16}|\d[eE][+-]?\d{3}/
// Such an integer has at least 16 digits. Other texts are parsed without a reviver, which would be several times slower.
const MAY_HAVE_BIGINT = /(?:^|[\s,:[-])\d{16}/
const INTEGER = /^-?\d+$/

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/**
 * Unlike instanceof, this also recognizes the arrays of another realm, such as Jest's sandbox or an iframe.
 * @param {unknown} value
 * @returns {value is Uint8Array}
 */
export const isBytes = value => typeName(value) === 'Uint8Array'

/**
 * Returns the body and the default content type of a value. Bytes are copied, so that all attempts send the same.
 * @param {unknown} value
 * @param {{raw: boolean, sources?: Uint8Array[]}} options The sources are the siblings that an update has decoded.
 */
export function encodeValue(value, { raw, sources = [] }) {
  if (isBytes(value)) return { body: new Uint8Array(value), contentType: 'application/octet-stream' }
  if (raw && typeof value === 'string') {
    if (/\p{Surrogate}/u.test(value)) throw new TypeError('the text has a lone surrogate; pass a Uint8Array instead')
    return { body: encoder.encode(value), contentType: 'text/plain; charset=utf-8' }
  }

  const text = encodeJSON(value)
  return { body: encoder.encode(raw ? text : restoreNumbers(text, sources)), contentType: JSON_TYPE }
}

/** @param {unknown} value */
export function encodeJSON(value) {
  const text = JSON.stringify(value, encodeMember)
  if (text === undefined) throw new TypeError('a value must be a Uint8Array or have a JSON representation')
  return text
}

/**
 * Checks and converts one member of a value, after its toJSON method has run.
 * @this {any} The object or array that has the member.
 * @param {string} name
 * @param {any} member
 */
function encodeMember(name, member) {
  // Many programs define BigInt.prototype.toJSON for their own responses. It would turn stored integers into strings.
  const original = 'toJSON' in BigInt.prototype ? this[name] : member
  if (typeof original === 'bigint') member = original
  if (typeof member === 'bigint') return JSON.rawJSON(String(member))

  const place = () => name ? `the member "${name}"` : 'the value'
  if (typeof member === 'number') {
    if (!Number.isFinite(member)) throw new RangeError(`${place()} is ${member}, which JSON cannot represent; store null or a string`)
    if (isUnsafeInteger(member)) return JSON.rawJSON(member.toExponential())
  } else if (member === null) {
    if (typeName(this[name]) === 'Date') throw new RangeError(`${place()} is an invalid Date, which JSON cannot represent`)
  } else if (typeof member === 'object' && losesContents(member)) {
    const remedy = member.then ? 'await it' : 'convert it to an array, a string or a plain object'
    throw new TypeError(`${place()} has the type ${typeName(member)}, which JSON cannot represent; ${remedy}`)
  }
  return member
}

/**
 * Reports whether an object's contents are not its properties, as in a Set, Map, Promise, Error or ArrayBuffer.
 * @param {any} object
 */
function losesContents(object) {
  if (['Object', 'Array', 'Number', 'String', 'Boolean'].includes(typeName(object))) return false
  return Symbol.iterator in object || 'then' in object || Object.keys(object).length === 0
}

/** @param {number} number */
const isUnsafeInteger = number => Math.abs(number) > Number.MAX_SAFE_INTEGER

/**
 * Reports whether a number in JSON is read as a bigint.
 * @param {string} literal
 * @param {number} number
 */
const isBigInt = (literal, number) => isUnsafeInteger(number) && INTEGER.test(literal)

/** @param {string} text */
export function parseJSON(text) {
  if (!MAY_HAVE_BIGINT.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_, value, { source = '' }) => typeof value === 'number' && isBigInt(source, value) ? BigInt(source) : value)
}

/**
 * Parses a text such that JSON.stringify reproduces each of its numbers as it was spelled.
 * @param {string} text
 */
export function parseVerbatim(text) {
  return JSON.parse(text, (_, value, { source = '' }) => typeof value === 'number' ? JSON.rawJSON(source) : value)
}

/**
 * @param {Key} key
 * @param {Uint8Array} data
 */
export function decodeJSON(key, data) {
  try {
    return parseJSON(decoder.decode(data))
  } catch (cause) {
    throw new SyntaxError(`the value of "${key}" is not JSON; read it through a Bucket with the option raw`, { cause })
  }
}

/**
 * Gives the numbers in a JSON text back the digits that they lost when the sources were decoded. Numbers are matched by
 * value, because an update can move them. It throws if that is ambiguous, which it always is above 2^53, where a number
 * can equal its own increment.
 * @param {string} text
 * @param {Uint8Array[]} sources
 */
function restoreNumbers(text, sources) {
  const source = sources.map(data => decoder.decode(data)).join()
  if (!MAY_BE_ROUNDED.test(source)) return text

  /** @type {Map<number, string[]>} */
  const literals = new Map()
  replaceNumbers(source, (literal, number) => {
    if (!Number.isFinite(number)) throw roundingError(literal)
    if (!literals.has(number)) literals.set(number, [])
    literals.get(number)?.push(literal)
    return literal
  })

  // Keep the numbers that were rounded. One that stands for several different literals has none to restore.
  let roundedInteger = ''
  for (const [number, texts] of literals) {
    const rounded = texts.find(literal => significantDigits(literal) !== significantDigits(String(number)))
    if (!rounded) literals.delete(number)
    else if (isUnsafeInteger(number)) roundedInteger = rounded
    else if (new Set(texts.map(significantDigits)).size > 1) literals.set(number, [])
  }

  return replaceNumbers(text, (literal, number) => {
    if (roundedInteger && isUnsafeInteger(number)) throw roundingError(roundedInteger)
    const restored = literals.has(number) ? literals.get(number)?.pop() : literal
    if (!restored) throw roundingError(literal)
    return restored
  })
}

/**
 * Replaces the numbers of a JSON text, but neither its bigints nor the digits in its strings.
 * @param {string} text
 * @param {(literal: string, number: number) => string} replace
 */
function replaceNumbers(text, replace) {
  let isInString = false
  return text.replace(TOKEN, token => {
    if (token === '"') isInString = !isInString
    if (isInString || token === '"') return token

    const number = Number(token)
    return isBigInt(token, number) ? token : replace(token, number)
  })
}

/** @param {string} literal */
function significantDigits(literal) {
  return literal.replace(/[eE].*|\./g, '').match(/[1-9](\d*[1-9])?/)?.[0]
}

/** @param {string} literal */
function roundingError(literal) {
  return new RangeError(`the update would round the stored number ${literal.slice(0, 40)}; use the bucket option raw`)
}
