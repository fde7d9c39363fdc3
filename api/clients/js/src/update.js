// The steps of a read-modify-write between its read and its write.

import { JSON_TYPE } from './values.js'

/** @import { Entry, WriteOptions } from './types.js' */

// Registered symbols are the same in the package's ES modules and in its CommonJS build.

/** The function of an update returns this to skip the write. */
export const UNCHANGED = Symbol.for('henge.unchanged')

/** The function of an update returns this to delete the key. */
export const DELETE = Symbol.for('henge.delete')

/**
 * Returns the options with which a write succeeds only if the key still has the entry's state.
 * @param {Entry} entry
 * @returns {WriteOptions}
 */
export function conditions({ siblings, context, etag }) {
  if (siblings.length === 0) return { context, ifNoneMatch: '*' }
  if (siblings.length > 1) return { context, ifMatch: etag }
  return { context, ifMatch: etag, ifExpiresAt: siblings[0].expiresAt ?? 'none' } // a renewal does not change the ETag
}

/**
 * Returns the metadata and content type for the value that replaces an entry, given its default content type.
 * @param {Entry} entry
 * @param {string} contentType
 * @returns {WriteOptions}
 */
export function inheritedAttributes({ siblings }, contentType) {
  const newest = siblings.at(-1)
  if (!newest) return { contentType }
  return { meta: newest.meta, contentType: contentType === JSON_TYPE ? JSON_TYPE : newest.contentType }
}

/**
 * Returns the options with which a value lives as long as any of the siblings would have.
 * @param {Entry} entry
 * @returns {WriteOptions}
 */
export function inheritedExpiry({ siblings }) {
  const expiries = siblings.flatMap(sibling => sibling.expiresAt ?? [])
  if (expiries.length < siblings.length) return { ttl: 'none' }
  return { expiresAt: expiries.sort((a, b) => Date.parse(a) - Date.parse(b)).at(-1) }
}
