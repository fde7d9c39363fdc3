// The operations on a bucket.

import { runBatch } from './batch.js'
import { Call, WRITE_WINDOW } from './call.js'
import { Client } from './client.js'
import { Conflict, HengeError } from './errors.js'
import * as wire from './wire.js'

/** @import { BatchItem, BucketOptions, ClientOptions, Edits, Key, Range, WriteOptions } from './types.js' */
/** @import { Change, Entry, Receipt, Sibling } from './types.js' */
/** @import { WireRecord } from './wire.js' */

// Each conflict means that another write succeeded, so this allows for hundreds of concurrent writers.
const MAX_UPDATE_ATTEMPTS = 1000

/**
 * A namespace of keys with values of type T. Its methods reject with HengeError if a request fails.
 * @template [T=any]
 */
export class Bucket {
  #client
  #raw
  #readParams
  #writeParams

  /**
   * @param {Client | string | string[]} node A client, or the URLs for a new one with the given options.
   * @param {string} name
   * @param {BucketOptions<T> & ClientOptions} [options]
   */
  constructor(node, name, { merge, raw = false, r, w, strict, ...clientOptions } = {}) {
    if (!/^[a-z0-9][a-z0-9._-]*$/.test(name ?? '')) {
      throw new TypeError(`invalid bucket name "${name}": want a-z and 0-9, and after those also '.', '_' and '-'`)
    }
    if (node instanceof Client && Object.keys(clientOptions).length > 0) {
      throw new TypeError(`pass ${Object.keys(clientOptions)} to the Client instead of the Bucket`)
    }

    this.name = name
    this.merge = merge
    this.#client = node instanceof Client ? node : new Client(node, clientOptions)
    this.#raw = raw
    this.#readParams = { r, strict }
    this.#writeParams = { w, strict }
  }

  /**
   * Returns the key's value, or null if it is absent. Siblings are merged, or else cause a Conflict.
   * @param {Key} key
   */
  async get(key) {
    return (await this.read(key)).value
  }

  /**
   * Returns the key's siblings, causal context and ETag.
   * @param {Key} key
   */
  async read(key) {
    return this.#read(key, ['not_found'])
  }

  /**
   * Stores a Uint8Array unchanged, and any other value as JSON. With the context of a read, writes since that read
   * survive as siblings. An lww or linearizable bucket has no siblings, so use ifMatch or update there.
   * @param {Key} key
   * @param {T} value
   * @param {WriteOptions | string} [options] A string is a causal context.
   */
  async put(key, value, options) {
    const { body, contentType } = wire.encodeValue(value)
    if (typeof options === 'string') options = { context: options }
    return this.#write('PUT', key, { contentType, ...options }, body)
  }

  /**
   * Deletes a key, which need not exist.
   * @param {Key} key
   * @param {WriteOptions} [options]
   */
  async delete(key, options = {}) {
    return this.#write('DELETE', key, options)
  }

  /**
   * Edits a CRDT document in a bucket with the merge policy.
   * @param {Key} key
   * @param {Edits} edits
   * @param {WriteOptions} [options]
   */
  async patch(key, edits, options) {
    const contentType = 'application/vnd.henge.update+json'
    return this.#write('PATCH', key, { ...options, contentType }, wire.encodeValue(edits).body)
  }

  /**
   * Resets the TTL of a key in an lww bucket.
   * @param {Key} key
   * @param {string} ttl
   */
  async renew(key, ttl) {
    return this.#write('PATCH', key, { ttl })
  }

  /**
   * Stores and returns change(value), passing null if the key is absent. The write is conditional, and change runs
   * again if the key was written in the meantime. The key keeps its metadata, and its expiry unless a TTL is given.
   * @param {Key} key
   * @param {(value: T | null) => T | Promise<T>} change
   * @param {{ttl?: string}} [options]
   * @returns {Promise<T>}
   */
  async update(key, change, { ttl } = {}) {
    for (let attempt = 0; attempt < MAX_UPDATE_ATTEMPTS; attempt++) {
      // Without a reachable replica, the write either becomes a sibling or fails for lack of a majority.
      const entry = await this.#read(key, ['not_found', 'no_replica'], { 'Read-Intent': 'update' })
      const value = await change(await entry.value)
      try {
        await this.put(key, value, updateOptions(entry, value, ttl))
        return value
      } catch (error) {
        // Starting over after a write that may be stored could apply the change twice.
        if (!(error instanceof HengeError) || error.outcome !== 'none') throw error
        const hasExpired = error.problem.field === 'Henge-Expires-At'
        if (error.code !== 'precondition_failed' && !hasExpired) throw error
      }
    }
    throw new HengeError({ code: 'precondition_failed', detail: `update "${key}": too many concurrent writes` })
  }

  /**
   * Runs requests, and returns an Entry for each get, a Receipt for each write and a HengeError for each failure. A
   * batch is not atomic. Items for the same key run in order, with one round trip each.
   * @param {BatchItem<T>[]} items
   * @returns {Promise<(Entry<T> | Receipt | HengeError)[]>}
   */
  async batch([...items]) {
    const path = this.#path('batch', { ...this.#readParams, ...this.#writeParams })
    const results = await runBatch(this.#client, path, items.map(wire.encodeItem))
    return items.map((item, index) => {
      const result = results[index]
      const hasFailed = result instanceof HengeError
      if (!('get' in item)) return hasFailed ? result : { context: result.context, etag: result.etag ?? '' }
      if (!hasFailed) return this.#entry(item.get, wire.decodeSiblings(result), result)
      if (result.code === 'not_found') return this.#entry(item.get, [], result.problem)
      return new HengeError({ ...result.problem, outcome: 'none' }, result.cause)
    })
  }

  /**
   * Iterates over keys. If a node fails, the listing continues on another.
   * @param {Range} [range]
   */
  async *keys(range) {
    for await (const record of this.#list({ ...range })) yield wire.decodeKey(record)
  }

  /**
   * Like keys, but with the values.
   * @param {Range} [range]
   */
  async *scan(range) {
    for await (const record of this.#list({ ...range, values: true })) yield this.#decodeEntry(record)
  }

  /**
   * Follows the change feed from "now", "start" or a cursor, until the signal aborts. Events can be repeated. Once
   * connected, the feed reconnects to any node for as long as its errors are retryable.
   * @param {string} [since]
   * @param {{prefix?: Key, signal?: AbortSignal}} [options]
   * @returns {AsyncGenerator<Change<T>, void>}
   */
  async *changes(since = 'now', { prefix, signal } = {}) {
    const call = new Call(this.#client, `watch bucket ${this.name}`, { isStream: true })
    const abort = () => call.abortAttempt()
    for (;;) {
      signal?.throwIfAborted()
      signal?.addEventListener('abort', abort)
      try {
        const response = await call.attempt(this.#path('changes', { since, prefix, values: true }))
        call.disableTimeout()
        since = response.headers.get('Henge-Cursor') ?? since // in case no event arrives
        for await (const record of call.records(response)) {
          call.resetRetries()
          since = record.cursor ?? since
          const entry = record.event === 'change' ? this.#decodeEntry(record) : undefined
          if (record.event) yield { ...record, event: record.event, cursor: record.cursor, entry }
        }
        throw call.nodeError('unreachable', 'the node closed the feed')
      } catch (error) {
        signal?.throwIfAborted()
        await call.prepareRetry(error)
      } finally {
        signal?.removeEventListener('abort', abort)
      }
    }
  }

  /** @param {WireRecord} params */
  async *#list(params) {
    if ('limit' in params) throw new TypeError('a listing has no limit option; stop iterating instead')
    const call = new Call(this.#client, `list bucket ${this.name}`, { isStream: true })
    for (;;) {
      try {
        const response = await call.attempt(this.#path('keys', { ...params, r: this.#readParams.r }))
        let summary
        for await (const record of call.records(response)) {
          if ('complete' in record) {
            summary = record
          } else if (record.cursor) {
            call.resetRetries()
            params.cursor = record.cursor
            yield record
          }
        }

        // A listing without a limit has a single page.
        if (summary?.complete) return
        if (summary?.error) throw new HengeError(summary.error)
        throw call.nodeError('unreachable', 'the listing was truncated')
      } catch (error) {
        await call.prepareRetry(error)
      }
    }
  }

  /**
   * @param {Key} key
   * @param {string[]} absentCodes
   * @param {Record<string, string>} [headers]
   */
  async #read(key, absentCodes, headers) {
    wire.checkKey(key)
    const escaped = wire.percentEncode(key)
    const path = this.#path(`keys/${escaped}`, this.#readParams)
    const call = new Call(this.#client, `GET "${key}" in bucket ${this.name}`)
    try {
      const { response, body } = await call.send(path, { headers: { ...headers, 'Henge-Key': escaped } })
      const siblings = response.status === 300
        ? wire.decodeSiblings(call.parse(wire.decodeText(body)))
        : [wire.decodeSibling(response.headers, body)]
      return this.#entry(key, siblings, wire.decodeVersion(response.headers))
    } catch (error) {
      if (error instanceof HengeError && absentCodes.includes(error.code)) return this.#entry(key, [], error.problem)
      throw error
    }
  }

  /**
   * @param {string} method
   * @param {Key} key
   * @param {WriteOptions} options
   * @param {Uint8Array<ArrayBuffer>} [body]
   */
  async #write(method, key, options, body) {
    // Henge-Key lets the node detect a proxy that has rewritten the path.
    wire.checkKey(key)
    const escaped = wire.percentEncode(key)
    const headers = { ...wire.encodeHeaders(options), 'Henge-Key': escaped }
    const call = new Call(this.#client, `${method} "${key}" in bucket ${this.name}`, { window: WRITE_WINDOW })
    const { response } = await call.send(this.#path(`keys/${escaped}`, this.#writeParams), { method, headers, body })
    return wire.decodeVersion(response.headers)
  }

  /**
   * @param {string} route
   * @param {WireRecord} params
   */
  #path(route, params) {
    const query = Object.entries(params)
      .filter(([, value]) => value != null && value.length !== 0)
      .map(([name, value]) => `${wire.percentEncode(name)}=${wire.percentEncode(value)}`)
      .join('&')
    return `/v1/buckets/${this.name}/${route}${query && '?'}${query}`
  }

  /** @param {WireRecord} record */
  #decodeEntry(record) {
    return this.#entry(wire.decodeKey(record), wire.decodeSiblings(record), record)
  }

  /**
   * @param {Key} key
   * @param {Sibling[]} siblings
   * @param {WireRecord} version
   * @returns {Entry<T>}
   */
  #entry(key, siblings, { context, etag = '' }) {
    const resolve = () => {
      const values = siblings.map(({ data }) => this.#raw ? data : JSON.parse(wire.decodeText(data)))
      if (values.length < 2) return values[0] ?? null
      if (this.merge) return this.merge(values)
      throw new Conflict(`"${key}" has ${values.length} siblings; give the bucket a merge function`, { cause: values })
    }
    return { key, siblings, context, etag, get value() { return resolve() } }
  }
}

/**
 * Returns the conditions and the inherited attributes of a write that replaces an entry with a value.
 * @param {Entry} entry
 * @param {unknown} value
 * @param {string} [ttl]
 * @returns {WriteOptions}
 */
function updateOptions({ siblings, context, etag }, value, ttl) {
  const newest = siblings.at(-1)
  if (!newest) return { context, ttl, ifNoneMatch: '*' }

  /** @type {WriteOptions} */
  const options = { context, ttl, ifMatch: etag, meta: newest.meta }
  if (value instanceof Uint8Array) options.contentType = newest.contentType
  if (siblings.length === 1) options.ifExpiresAt = newest.expiresAt ?? 'none' // a renewal does not change the ETag
  if (ttl != null) return options

  // The value lives as long as any of the siblings would have.
  const expiries = siblings.flatMap(sibling => sibling.expiresAt ?? [])
  if (expiries.length < siblings.length) return { ...options, ttl: 'none' }
  return { ...options, expiresAt: expiries.reduce((a, b) => Date.parse(a) > Date.parse(b) ? a : b) }
}
