// Options and results.

/**
 * Results use bytes only for keys that are not valid UTF-8.
 * @typedef {string | Uint8Array} Key
 */

/**
 * @typedef {object} ClientOptions
 * @property {string} [token]
 * @property {number} [timeout] Limits a request with all its retries, in milliseconds. The default is 10,000.
 * @property {typeof fetch} [fetch] Replaces the global fetch.
 */

/**
 * @template T
 * @typedef {object} BucketOptions
 * @property {(siblings: T[]) => T} [merge] Reduces siblings to one value.
 * @property {boolean} [raw] Read values as Uint8Array instead of JSON.
 * @property {number | 'one' | 'quorum' | 'all'} [r]
 * @property {number | 'one' | 'quorum' | 'all'} [w]
 * @property {boolean} [strict]
 */

/**
 * @typedef {object} WriteOptions
 * @property {string} [context] The causal context of a read.
 * @property {string} [ifMatch] An ETag, or "*" to require that the key exists.
 * @property {string} [ifNoneMatch] "*" to require that the key is absent.
 * @property {string} [ifExpiresAt] With ifMatch: the expiry that was read, or "none".
 * @property {string} [ttl] A duration such as "30m", or "none".
 * @property {string} [expiresAt] RFC 3339.
 * @property {string} [contentType]
 * @property {Record<string, string>} [meta]
 */

/**
 * @template [T=any]
 * @typedef {{get: Key} | WriteOptions & ({put: Key, value: T} | {patch: Key, value: Edits} | {delete: Key})} BatchItem
 */

/**
 * An update of a CRDT document. Fields are addressed by paths such as "items/apple".
 * @typedef {object} Edits
 * @property {Record<string, unknown>} [set]
 * @property {string[]} [drop]
 * @property {Record<string, number>} [inc]
 * @property {Record<string, unknown[]>} [add]
 * @property {Record<string, unknown[]>} [remove]
 * @property {Record<string, string>} [ttl]
 * @property {Record<string, unknown>} [patch] A JSON merge patch.
 */

/**
 * Selects the keys of a listing. Any option other than prefix makes it sorted.
 * @typedef {object} Range
 * @property {Key} [prefix]
 * @property {Key} [from] Inclusive.
 * @property {Key} [before] Exclusive.
 * @property {boolean} [reverse]
 * @property {boolean} [sorted]
 */

/**
 * One version of a key.
 * @typedef {object} Sibling
 * @property {Uint8Array} data
 * @property {string} contentType
 * @property {Record<string, string>} meta
 * @property {string} [expiresAt] RFC 3339.
 */

/**
 * The state of a key.
 * @template [T=any]
 * @typedef {object} Entry
 * @property {Key} key
 * @property {Sibling[]} siblings From oldest to newest. An absent key has none.
 * @property {string} [context]
 * @property {string} etag Empty if the key is absent.
 * @property {T | null} value A getter for the value as Bucket.get returns it.
 */

/**
 * An acknowledged write. It has a context only if the key has no other siblings.
 * @typedef {{context?: string, etag: string}} Receipt
 */

/**
 * An event of the change feed, with all the fields that the node sent. Only the event "change" has an entry.
 * @template [T=any]
 * @typedef {{event: 'change' | 'reset' | 'current', cursor: string, entry?: Entry<T>} & Record<string, any>} Change
 */

export {}
