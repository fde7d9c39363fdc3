// Makes a client's updates of a key wait in order, because each write would fail the conditions of all the others.
// The writes are conditional, so safety does not depend on the queue. Times are in milliseconds.

import { onAbort } from './signals.js'

// A function that runs for longer loses its place, because it may be waiting for a nested update.
const MAX_HOLD_TIME = 250
// Callers that write nothing do not conflict, so after this many in a row, each makes room for one more.
const TOLERATED_UNWRITTEN = 2

/**
 * The updates of one key. It exists as long as it has an active caller.
 * @typedef {object} UpdateQueue
 * @property {Set<Place>} active
 * @property {Set<Place>} waiting
 * @property {number} unwritten Consecutive callers that have left without a write.
 */

/** A caller's place in the queue of a key, which it must leave. */
export class Place {
  hasLeft = false
  #queues
  #name
  #queue
  #wake = () => {}

  /**
   * @param {Map<string, UpdateQueue>} queues
   * @param {string} name
   */
  constructor(queues, name) {
    this.#queues = queues
    this.#name = name
    this.#queue = queues.get(name) ?? { active: new Set(), waiting: new Set(), unwritten: 0 }
    queues.set(name, this.#queue)
    this.#queue.waiting.add(this)
    this.#dispatch()
  }

  /**
   * Waits until the caller may update the key, or a signal aborts.
   * @param {AbortSignal[]} signals
   */
  async wait(signals) {
    if (this.#queue.active.has(this)) return

    const woken = new Promise(resolve => { this.#wake = () => resolve(undefined) })
    const unsubscribe = onAbort(signals, this.#wake)
    await woken
    unsubscribe()
  }

  /**
   * Runs the caller's function, and leaves the queue if that takes too long.
   * @template R
   * @param {() => R | Promise<R>} change
   */
  async run(change) {
    const timer = setTimeout(() => this.leave(), MAX_HOLD_TIME)
    try {
      return await change()
    } finally {
      clearTimeout(timer)
    }
  }

  /** Admits the next callers. It does nothing if the caller has left already. */
  leave({ hasWritten = false } = {}) {
    if (this.hasLeft) return
    this.hasLeft = true

    const queue = this.#queue
    queue.waiting.delete(this)
    if (queue.active.delete(this)) queue.unwritten = hasWritten ? 0 : queue.unwritten + 1
    this.#dispatch()
    if (queue.active.size === 0) this.#queues.delete(this.#name)
  }

  #dispatch() {
    const { active, waiting, unwritten } = this.#queue
    for (const place of waiting) {
      if (active.size >= Math.max(1, unwritten - TOLERATED_UNWRITTEN)) return
      waiting.delete(place)
      active.add(place)
      place.#wake()
    }
  }
}
