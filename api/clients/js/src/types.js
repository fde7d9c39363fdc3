// Options and results.

/**
 * Results use bytes only for keys that are not valid UTF-8.
 * @typedef {string | Uint8Array} Key
 */

/**
 * A number of milliseconds, or a text with a unit such as "30m".
 * @typedef {number | string} Duration
 */

/** @typedef {number | 'one' | 'quorum' | 'all'} Quorum */

/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal] Ends the call.
 */

/**
 * The quorums override those of the Bucket.
 * @typedef {CallOptions & {r?: Quorum, strict?: boolean}} ReadOptions
 */

/** @typedef {ReadOptions & {w?: Quorum}} BatchOptions */

/** @typedef {BatchOptions & Pick<WriteOptions, 'ttl' | 'expiresAt' | 'contentType' | 'meta'>} UpdateOptions */

/**
 * @typedef {object} ClientOptions
 * @property {string} [token]
 * @property {number} [timeout] Limits a request with all its retries, in milliseconds. The default is 10,000,
 *   without the wait behind other calls as long as those complete.
 * @property {typeof fetch} [fetch] Replaces the global fetch.
 */

/**
 * @template T
 * @typedef {object} BucketOptions
 * @property {(siblings: T[]) => T} [merge] Reduces siblings to one value.
 * @property {boolean} [raw] Read values as Uint8Array instead of JSON, and store strings as UTF-8.
 * @property {boolean} [shareUpdates] If false, each update has a read and a write of its own. The default is true.
 * @property {Quorum} [r]
 * @property {Quorum} [w]
 * @property {boolean} [strict]
 */

/**
 * The settings of a bucket, as described in docs/buckets.md.
 * @typedef {object} BucketSettings
 * @property {'siblings' | 'lww' | 'merge'} [policy]
 * @property {boolean} [linearizable]
 * @property {Duration} [ttl] The default TTL, or "none".
 * @property {'auto' | 'field' | 'document'} [ttlScope] What expires in a merge bucket. The default is "auto".
 * @property {boolean} [changes] Enables the change feed.
 * @property {boolean} [expiries] Enables expiry events; requires changes.
 * @property {Quorum} [r]
 * @property {Quorum} [w]
 * @property {boolean} [strict]
 * @property {boolean} [sync]
 * @property {boolean} [requireContext]
 * @property {boolean} [reclaimEarly]
 * @property {string} [coordinator]
 * @property {number} [quotaBytes]
 * @property {string} [owner]
 */

/**
 * @typedef {object} LockOptions
 * @property {Duration} [ttl] How long the lock outlasts a crash, from 1 s to 1 h. The default is 15 s.
 * @property {Duration} [wait] How long to wait for another holder. The default is no limit.
 * @property {string} [holder] Identifies this process to others.
 * @property {AbortSignal} [signal] Ends the wait, but not the lease.
 */

/**
 * A lock that is held.
 * @typedef {object} Lease
 * @property {number} token The fencing token, which is higher than that of every earlier grant. A process can pause
 *   beyond its lease, so a resource that the lock protects should reject tokens below the highest that it has seen.
 * @property {boolean} held A getter that becomes false before another holder can acquire the lock.
 * @property {() => void} check Throws HengeError with the code "lost" unless the lease is held.
 * @property {AbortSignal} signal Aborts when the lease ends. Unlike held, it is late while the event loop is blocked.
 */

/**
 * The options with which a caller can repeat a write whose outcome is unknown.
 * @typedef {object} RetryOptions
 * @property {string} [idempotencyKey] Calls with the same idempotency key, key and value are one write.
 * @property {Duration} [retryAge] The time since the first of these calls began, if another Client made it.
 */

/** @typedef {WriteOptions & RetryOptions & CallOptions & {w?: Quorum, strict?: boolean}} WriteCallOptions */

/**
 * @typedef {object} WriteOptions
 * @property {string} [context] The causal context of a read.
 * @property {string} [ifMatch] An ETag, or "*" to require that the key exists.
 * @property {string} [ifNoneMatch] "*" to require that the key is absent.
 * @property {Date | string} [ifExpiresAt] With ifMatch: the expiry that was read, or "none".
 * @property {boolean} [oneWinner] With a condition and a context: the caller cannot merge siblings.
 * @property {Duration} [ttl] "none" overrides the bucket's default.
 * @property {Date | string} [expiresAt] As text, in RFC 3339.
 * @property {string} [contentType]
 * @property {Record<string, string>} [meta]
 */

/**
 * @template [T=any]
 * @typedef {{get: Key} | WriteOptions & ({put: Key, value: T} | {patch: Key, value: Edits | Edits[]} | {delete: Key})} BatchItem
 */

/**
 * An update of a CRDT document. Fields are addressed by paths such as "items/apple". List the edits of one
 * field as patch, drop, set, remove, add, inc; an order that would give another result is rejected.
 * @typedef {object} Edits
 * @property {Record<string, unknown>} [set]
 * @property {string[]} [drop]
 * @property {Record<string, number | bigint>} [inc]
 * @property {Record<string, unknown[]>} [add]
 * @property {Record<string, unknown[]>} [remove]
 * @property {Record<string, Duration>} [ttl]
 * @property {Record<string, unknown>} [patch] A JSON merge patch.
 */

/**
 * The value of an indexed field.
 * @typedef {string | number | bigint | boolean | Date} QueryValue
 */

/**
 * A secondary index, as described in docs/indexes.md.
 * @typedef {object} Index
 * @property {string} name
 * @property {string[]} fields
 * @property {boolean} ready
 * @property {number} progress Of its build, from 0 to 1.
 * @property {string} [warning] What a sample shows to be omitted or sorted wrongly, and why.
 * @property {string} [example] Describes an omitted key with its field.
 * @property {boolean} [outdated] It keeps the rules of an earlier release, until it is rebuilt.
 */

/**
 * Selects the keys of a listing. Any option other than prefix makes it sorted. With an index, prefix, from and before
 * apply to the field that follows those in equal, and not to the key.
 * @typedef {object} Range
 * @property {Key} [prefix]
 * @property {Key | QueryValue} [from] Inclusive. It is a whole key, including the prefix.
 * @property {Key | QueryValue} [before] Exclusive. It is a whole key, including the prefix.
 * @property {Key} [after] The last key of the previous page, in either direction.
 * @property {string} [cursor] The same, as the cursor of an entry from a scan with the same options.
 * @property {string} [index] The name of a secondary index.
 * @property {QueryValue[]} [equal] The values of its first fields.
 * @property {QueryValue[]} [eq] A synonym of equal.
 * @property {boolean} [reverse]
 * @property {boolean} [sorted]
 * @property {number} [limit] The most keys to return.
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
 * @property {string} [cursor] Resumes a scan after this entry.
 * @property {T | null} value As Bucket.get returns it. It is decoded once, so it can be edited and then stored.
 */

/**
 * An acknowledged write. If the key has other siblings, it has no context, and its ETag is empty.
 *
 * After a put of a document, an empty ETag means that the stored document differs from what was put, for example by the
 * changes of others. A context is then still valid for the next put.
 * @typedef {{context?: string, etag: string}} Receipt
 */

/**
 * An event of the change feed, with all the fields that the node sent. Only the event "change" has an entry.
 * @template [T=any]
 * @typedef {{event: 'change' | 'reset' | 'current' | 'cursor', cursor: string, entry?: Entry<T>, expired?: boolean}
 *   & Record<string, any>} Change
 */

export {}
