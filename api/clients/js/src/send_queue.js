// Congestion control. Calls wait here before an attempt's timers start, so that a burst is slow instead of failing.
// Times are in milliseconds.

import { sleepUntil } from './signals.js'

/** @import { Client, Node } from './client.js' */

export const IS_BROWSER = !Reflect.get(globalThis, 'process')?.versions?.node
// An attempt costs one unit, and one more for each of these in its body.
export const UNIT_BYTES = 16 << 10
// Over HTTP/1.1, a browser queues requests behind six connections.
const INITIAL_LIMIT = IS_BROWSER ? 6 : 32
const MAX_LIMIT = 256
// A window doubles per round trip while requests queue for less than the first delay, and stops growing at the second.
const LOW_DELAY = 50
const HIGH_DELAY = 200
// A node that rejects its excess load stays fast, so after a halving the window grows slowly for this long.
const RECOVERY_INTERVAL = 2000
// The retry budget is a token bucket. A successful retry returns more than it took, so that a failover speeds up.
const MAX_TOKENS = 8
const REFILL_INTERVAL = 250
const TOKENS_PER_SUCCESS = 2

/** Limits the cost of a queue's attempts on one node, with additive increase and multiplicative decrease. */
export class SendWindow {
  limit = INITIAL_LIMIT
  inFlight = 0
  latency = 0 // smoothed
  completedAt = -Infinity // when the node last completed a request
  #minLatency = Infinity
  #halvedAt = -Infinity

  get hasRoom() {
    return this.inFlight < this.limit
  }

  /** @param {Slot} slot */
  recordCompletion({ cost, grantedAt }) {
    this.completedAt = performance.now()
    const latency = this.completedAt - grantedAt
    this.latency = (3 * (this.latency || latency) + latency) / 4
    this.#minLatency = Math.min(this.#minLatency, latency)

    const delay = latency - 2 * this.#minLatency
    if (this.hasRoom || delay > HIGH_DELAY || grantedAt < this.#halvedAt) return
    const isUncongested = delay < LOW_DELAY && grantedAt > this.#halvedAt + RECOVERY_INTERVAL
    const growth = isUncongested ? cost : cost / Math.max(this.limit, 8)
    this.limit = Math.min(this.limit + growth, MAX_LIMIT)
  }

  /**
   * Raises the latency to that of an expired attempt, so that the deadlines of other calls allow for it at once.
   * @param {Slot} slot
   */
  recordExpiry({ grantedAt }) {
    this.latency = Math.max(this.latency, performance.now() - grantedAt)
  }

  /**
   * Halves the limit, but only once for the attempts that were in flight together.
   * @param {Slot} slot
   */
  recordCongestion({ grantedAt }) {
    if (grantedAt <= this.#halvedAt) return
    this.#halvedAt = performance.now()
    this.limit = Math.max(this.limit / 2, 1)
  }
}

/**
 * The permission to send one attempt.
 * @typedef {object} Slot
 * @property {SendQueue} queue
 * @property {Node} node
 * @property {SendWindow} window
 * @property {number} size
 * @property {number} cost
 * @property {number} grantedAt
 * @property {boolean} hasWaited
 */

/**
 * @typedef {object} SlotRequest
 * @property {number} size Of the body, in bytes.
 * @property {'first' | 'resend' | 'retry'} kind A resend follows a rejection. Only a retry needs a token.
 * @property {number} until When to stop waiting.
 * @property {(node: Node) => boolean} isPreferred
 */

/** @typedef {SlotRequest & {slot?: Slot, granted?: AbortController}} Waiter */

/**
 * The calls of one bucket and class. A call is assigned to a node only when that has room, so none waits behind a
 * frozen node, and a slow node gets fewer.
 */
export class SendQueue {
  #client
  #windows
  /** @type {Record<SlotRequest['kind'], Set<Waiter>>} In order of priority. */
  #waiters = { retry: new Set(), resend: new Set(), first: new Set() }
  /** @type {Set<Slot>} */
  #slots = new Set()
  #tokens = MAX_TOKENS
  #refilledAt = performance.now()

  /** @param {Client} client */
  constructor(client) {
    this.#client = client
    this.#windows = new Map(client.nodes.map(node => [node, new SendWindow()]))
  }

  get isIdle() {
    return this.#slots.size === 0 && this.#waiters.retry.size === 0
  }

  /**
   * Waits for a slot. It returns none if the request's time passes or a signal aborts first.
   * @param {SlotRequest} request
   * @param {AbortSignal[]} signals
   */
  async acquire(request, signals) {
    /** @type {Waiter} */
    const waiter = { ...request }
    this.#waiters[request.kind].add(waiter)
    this.#dispatch()

    while (!waiter.slot && performance.now() < request.until && !signals.some(signal => signal.aborted)) {
      waiter.granted ??= new AbortController()
      const refillAt = request.kind === 'retry' ? performance.now() + REFILL_INTERVAL : Infinity
      await sleepUntil(Math.min(request.until, refillAt), [...signals, waiter.granted.signal])
      this.#dispatch()
    }
    this.#waiters[request.kind].delete(waiter)
    return waiter.slot
  }

  /**
   * Frees a slot, unless it is free already.
   * @param {Slot} slot
   */
  release(slot) {
    if (!this.#slots.delete(slot)) return
    slot.window.inFlight -= slot.cost
    this.#dispatch()
  }

  recordSuccessfulRetry() {
    this.#tokens += TOKENS_PER_SUCCESS
  }

  /**
   * Returns the bytes that are uploaded until a slot's own body is, if the attempts in flight share a link equally.
   * @param {Slot} slot
   */
  sharedBytes({ size }) {
    let total = 0
    for (const other of this.#slots) total += Math.min(other.size, size)
    return total
  }

  #dispatch() {
    const now = performance.now()
    this.#tokens = Math.min(this.#tokens + (now - this.#refilledAt) / REFILL_INTERVAL, MAX_TOKENS)
    this.#refilledAt = now

    for (const waiters of Object.values(this.#waiters)) {
      for (const waiter of waiters) {
        if (waiter.kind === 'retry' && this.#tokens < 1) break
        const nodes = this.#client.usableNodes().filter(node => this.#windowOf(node).hasRoom)
        if (nodes.length === 0) return

        waiters.delete(waiter)
        if (waiter.granted && now >= waiter.until) continue // its timer is overdue
        this.#grant(waiter, this.#client.pickNode(nodes, waiter.isPreferred))
      }
    }
  }

  /**
   * @param {Waiter} waiter
   * @param {Node} node
   */
  #grant(waiter, node) {
    const { size, kind, granted } = waiter
    const window = this.#windowOf(node)
    const cost = 1 + Math.floor(size / UNIT_BYTES)
    window.inFlight += cost
    if (kind === 'retry') this.#tokens--

    waiter.slot = { queue: this, node, window, size, cost, grantedAt: performance.now(), hasWaited: Boolean(granted) }
    this.#slots.add(waiter.slot)
    granted?.abort(null) // the default reason would capture a stack trace
  }

  /** @param {Node} node */
  #windowOf(node) {
    return /** @type {SendWindow} */ (this.#windows.get(node))
  }
}
