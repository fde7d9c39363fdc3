// What a retry must know about the earlier attempts of its write. Times are in milliseconds.

// About 3 MB. A caller that retries after more writes than this must state the age of the retry.
const MAX_HISTORIES = 10_000

/** The attempts of one write, which may span several calls. */
export class WriteHistory {
  start = Infinity // when the first attempt was sent, on the monotonic clock
  clusterStart = Infinity // the same in cluster time
  liveUntil = 0 // from when no attempt can be applied
  calls = 0 // those that are running or may have stored the write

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
   * Returns the history of a write, and counts another call in it.
   * @param {string} name
   * @param {string} [idempotencyKey]
   */
  join(name, idempotencyKey) {
    if (!idempotencyKey) return new WriteHistory()

    const id = `${idempotencyKey}\n${name}`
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
