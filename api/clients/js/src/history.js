// What a retry must know about the earlier attempts of its write. Times are in milliseconds.

/** @import { Receipt } from './types.js' */

// About 8 MB. A caller that retries after more writes than this must state the age of the retry.
const MAX_HISTORIES = 10_000

/** The attempts of one write, which may span several calls. */
export class WriteHistory {
  start = Infinity // when the first attempt was sent, on the monotonic clock
  clusterStart = Infinity // the same in cluster time
  liveUntil = 0 // from when no attempt can be applied
  calls = 0 // those that are running or may have stored the write
  /**
   * A key remembers only its last eight writes, so a node could apply the repeat of an acknowledged one again.
   * @type {Record<string, Receipt>} By the options that an acknowledgement depends on.
   */
  receipts = {}

  /**
   * Returns the time since the first attempt. The monotonic clock alone would omit a suspend of the machine.
   * @param {number} [clusterTime]
   */
  recordAttempt(clusterTime) {
    const now = performance.now()
    this.start = Math.min(this.start, now)
    const age = now - this.start
    if (clusterTime === undefined) return age

    if (this.clusterStart === Infinity) this.clusterStart = clusterTime - age
    return Math.max(age, clusterTime - this.clusterStart)
  }
}

/** The histories of the latest writes whose idempotency key was chosen by the caller. */
export class WriteHistories {
  /** @type {Map<string, WriteHistory>} */
  #histories = new Map()

  /**
   * Returns the history of a write, and counts another call in it. As on a node, another body is another write.
   * @param {string} name
   * @param {string} [idempotencyKey]
   * @param {Uint8Array} [body]
   */
  join(name, idempotencyKey, body = new Uint8Array()) {
    if (!idempotencyKey) return new WriteHistory()

    const id = `${idempotencyKey}\n${checksum(body)}\n${name}`
    let history = this.#histories.get(id)
    if (!history?.calls) history = new WriteHistory()
    history.calls++

    // A Map iterates in the order of insertion.
    this.#histories.delete(id)
    this.#histories.set(id, history)
    if (this.#histories.size > MAX_HISTORIES) {
      const [oldest] = this.#histories.keys()
      this.#histories.delete(oldest)
    }
    return history
  }
}

/**
 * Returns the length and a 64-bit hash of a body. Pages that are served over plain HTTP lack crypto.subtle.
 * @param {Uint8Array} body
 */
function checksum(body) {
  let low = 1
  let high = 1
  for (let i = 0; i < body.length; i++) {
    low = Math.imul(low ^ (low >>> 15) ^ body[i], 0x9e3779b1)
    high = Math.imul(high ^ (high >>> 13) ^ low, 0x85ebca6b)
  }
  return `${body.length} ${low} ${high}`
}
