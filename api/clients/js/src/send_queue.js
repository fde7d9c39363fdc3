// Congestion control. Calls wait here before an attempt's timers start, so that a burst is slow instead of failing.
// Times are in milliseconds.

import { SheddingPolicy } from './shedding.js'
import { onAbort, sleepUntil } from './signals.js'

/** @import { Client, Node } from './client.js' */

export const IS_BROWSER = !Reflect.get(globalThis, 'process')?.versions?.node
// An attempt costs one slot, another for each of these in its body, and half a slot for each further item of a batch.
export const SLOT_BYTES = 16 << 10
// The limits of a window. Uploads start lower, because a node cannot reject them cheaply.
export const LIMITS = { initial: 32, max: 256 }
export const UPLOAD_LIMITS = { initial: 4, max: 1024 }
// Over HTTP/1.1, a browser queues requests behind six connections. Over TLS, fetch makes its handshakes after the
// deadlines have been set, so that most attempts of a larger first burst would expire.
const MAX_INITIAL_CONNECTIONS = 6
// A latency that exceeds twice the base latency by this much shows that requests are queueing.
const MAX_QUEUE_DELAY = 50
// A node that rejects its excess load stays fast, so a window also counts as congested for this long after a halving.
const CONGESTION_PERIOD = 250
// A congested window gains a slot for at least this many successes, or many small windows would double their load.
const MIN_GROWTH_PERIOD = 8
// The retry budget is a token bucket. A successful retry returns more than it took, so that a failover speeds up.
const MAX_TOKENS = 8
const REFILL_INTERVAL = 250
const TOKENS_PER_SUCCESS = 2
// An untimed call is a first attempt for which nobody has set a timeout. Beyond this many in a queue, they wait as if the
// default timeout had been set explicitly.
const MAX_UNTIMED = 100_000

/**
 * Limits the slots of a queue's attempts on one node. It follows the same law as the Go client's window, which
 * api/client/testdata/send_window.json defines by examples.
 */
export class SendWindow {
  inFlight = 0
  latency = 0 // smoothed
  completedAt = -Infinity // when the node last completed a request
  #initialLimit
  #maxLimit
  #baseLatency = Infinity
  #halvedAt = -Infinity

  /**
   * @param {Node} node
   * @param {typeof LIMITS} limits
   */
  constructor(node, { initial, max }) {
    const hasCostlyConnections = IS_BROWSER || /^https:/i.test(node.url)
    this.#initialLimit = hasCostlyConnections ? Math.min(initial, MAX_INITIAL_CONNECTIONS) : initial
    this.#maxLimit = max
    this.limit = this.#initialLimit
  }

  get hasRoom() {
    return this.inFlight < Math.floor(this.limit)
  }

  /**
   * @param {Permit} permit
   * @param {{hasWaiters: boolean}} queue
   */
  recordCompletion({ slots, grantedAt }, { hasWaiters }) {
    this.completedAt = performance.now()
    const latency = this.completedAt - grantedAt
    this.latency = (3 * (this.latency || latency) + latency) / 4

    // An attempt that was alone has queued behind none of ours, so it shows whether the path has become slower.
    const isLimiting = hasWaiters && !this.hasRoom
    const wasAlone = this.inFlight === slots && !isLimiting
    this.#baseLatency = wasAlone ? latency : Math.min(this.#baseLatency, latency)
    if (!isLimiting && this.limit >= this.#initialLimit) return

    const isQueueing = latency > 2 * this.#baseLatency + MAX_QUEUE_DELAY
    const isCongested = isQueueing || this.completedAt < this.#halvedAt + CONGESTION_PERIOD
    const growth = isCongested ? slots / Math.max(this.limit, MIN_GROWTH_PERIOD) : slots
    this.limit = Math.min(this.limit + growth, this.#maxLimit)
  }

  /**
   * Raises the latency to that of an expired attempt, so that the deadlines of other calls allow for it at once.
   * @param {Permit} permit
   */
  recordExpiry({ grantedAt }) {
    this.latency = Math.max(this.latency, performance.now() - grantedAt)
  }

  /**
   * Halves the load, but only once for the attempts that were in flight together.
   * @param {Permit} permit
   */
  recordCongestion({ grantedAt }) {
    if (grantedAt <= this.#halvedAt) return
    this.#halvedAt = performance.now()
    this.limit = Math.max(Math.min(this.limit, this.inFlight) / 2, 1)
  }
}

/**
 * The permission to send one attempt.
 * @typedef {object} Permit
 * @property {SendQueue} queue
 * @property {Node} node
 * @property {SendWindow} window
 * @property {number} size
 * @property {number} slots
 * @property {number} grantedAt
 * @property {boolean} hasWaited
 */

/**
 * @typedef {object} PermitRequest
 * @property {number} size Of the body, in bytes.
 * @property {number} slots
 * @property {'first' | 'resend' | 'retry'} kind A resend follows a rejection. Only a retry needs a token.
 * @property {number} until When to stop waiting.
 * @property {(node: Node) => boolean} isPreferred
 * @property {UntimedWait} [untimed] Replaces until.
 */

/**
 * An untimed call waits until its queue has not advanced for stallTimeout. That time starts only when the call's turn of
 * the event loop ends, because no response can be read before, and starting 50,000 calls can take over ten seconds.
 * @typedef {{stallTimeout: number, turn: {endedAt?: number}}} UntimedWait
 */

/**
 * queuedAt is set for a first attempt that has had to wait.
 * @typedef {PermitRequest & {permit?: Permit, wake?: () => void, queuedAt?: number}} Waiter
 */

/**
 * The calls of one bucket and class. A call is assigned to a node only when that has room, so none waits behind a
 * frozen node, and a slow node gets fewer.
 */
export class SendQueue {
  advancedAt = -Infinity // when a call or an item of a batch last got a definite result
  #client
  #windows
  /** @type {Record<PermitRequest['kind'] | 'untimed', Set<Waiter>>} In order of priority. */
  #waiters = { retry: new Set(), resend: new Set(), untimed: new Set(), first: new Set() }
  #shedding = new SheddingPolicy()
  /** @type {Set<Permit>} */
  #permits = new Set()
  #tokens = MAX_TOKENS
  #refilledAt = performance.now()
  /** @type {UntimedWait['turn'] | undefined} */
  #turn
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #stallTimer

  /**
   * @param {Client} client
   * @param {typeof LIMITS} limits
   */
  constructor(client, limits) {
    this.#client = client
    this.#windows = new Map(client.nodes.map(node => [node, new SendWindow(node, limits)]))
  }

  get isIdle() {
    return this.#permits.size === 0 && this.#waiters.retry.size === 0
  }

  /** Whether any call lacks only room in a window. */
  get hasWaiters() {
    const { retry, resend, untimed, first } = this.#waiters
    return first.size + untimed.size + resend.size > 0 || (retry.size > 0 && this.#tokens >= 1)
  }

  /**
   * Returns the wait of an untimed call that begins now, unless too many are waiting.
   * @param {number} stallTimeout
   * @returns {UntimedWait | undefined}
   */
  newUntimedWait(stallTimeout) {
    if (this.#waiters.untimed.size >= MAX_UNTIMED) return undefined
    if (!this.#turn) {
      this.#turn = {}
      setTimeout(() => this.#endTurn())
    }
    return { stallTimeout, turn: this.#turn }
  }

  recordProgress() {
    this.advancedAt = performance.now()
  }

  /**
   * Waits for a permit. It returns none if the request is shed, its time passes or a signal aborts first.
   * @param {PermitRequest} request
   * @param {AbortSignal[]} signals
   */
  async acquire(request, signals) {
    /** @type {Waiter} */
    const waiter = { ...request }
    if (request.untimed) return this.#acquireUntimed(waiter, signals)

    this.#waiters[request.kind].add(waiter)
    this.#dispatch()

    if (!waiter.permit && request.kind === 'first') {
      const now = performance.now()
      waiter.queuedAt = now
      if (!this.#shedding.enqueue(now, request.until - now, this.#waiters.first.size - 1)) this.#shed(waiter)
    }

    while (!waiter.permit && performance.now() < waiter.until && !signals.some(signal => signal.aborted)) {
      const granted = new AbortController()
      waiter.wake = () => granted.abort(null) // the default reason would capture a stack trace
      const refillAt = request.kind === 'retry' ? performance.now() + REFILL_INTERVAL : Infinity
      await sleepUntil(Math.min(request.until, refillAt), [...signals, granted.signal])
      this.#dispatch()
    }
    this.#waiters[request.kind].delete(waiter)
    return waiter.permit
  }

  /**
   * @param {Waiter} waiter
   * @param {AbortSignal[]} signals
   */
  async #acquireUntimed(waiter, signals) {
    const waiters = this.#waiters.untimed
    waiter.until = Infinity
    waiters.add(waiter)
    this.#dispatch()
    if (waiter.permit) return waiter.permit

    let unsubscribe = () => {}
    await new Promise(resolve => {
      waiter.wake = () => resolve(undefined)
      unsubscribe = onAbort(signals, waiter.wake)
      if (waiters.size === 1) this.#expireUntimed()
    })

    unsubscribe()
    waiters.delete(waiter)
    if (waiters.size === 0) clearTimeout(this.#stallTimer)
    return waiter.permit
  }

  /**
   * Ends the untimed waits that have stalled, and sets the timer for the oldest of the others. With a timer each, a long
   * queue would block the event loop once per timeout.
   */
  #expireUntimed() {
    clearTimeout(this.#stallTimer)
    const now = performance.now()
    for (const waiter of this.#waiters.untimed) {
      const { stallTimeout, turn } = /** @type {UntimedWait} */ (waiter.untimed)
      const timeLeft = Math.max(turn.endedAt ?? now, this.advancedAt) + stallTimeout - now
      if (timeLeft > 0) {
        this.#stallTimer = setTimeout(() => this.#expireUntimed(), timeLeft)
        return
      }
      this.#waiters.untimed.delete(waiter)
      waiter.wake?.()
    }
  }

  #endTurn() {
    if (this.#turn) this.#turn.endedAt = performance.now()
    this.#turn = undefined
  }

  /**
   * Frees the slots of a permit, unless they are free already.
   * @param {Permit} permit
   */
  release(permit) {
    if (!this.#permits.delete(permit)) return
    permit.window.inFlight -= permit.slots
    this.#endTurn() // its timer is lost if the application's tests have mocked setTimeout
    this.#dispatch()
  }

  recordSuccessfulRetry() {
    this.#tokens += TOKENS_PER_SUCCESS
  }

  /**
   * Returns the bytes that are uploaded until a permit's own body is, if the attempts in flight share a link equally.
   * @param {Permit} permit
   */
  sharedBytes({ size }) {
    let total = 0
    for (const other of this.#permits) total += Math.min(other.size, size)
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
        if (waiter.wake && now >= waiter.until) continue // its timer is overdue

        const { queuedAt, until } = waiter
        const isServed = queuedAt === undefined || this.#shedding.dequeue(now, queuedAt, until - queuedAt, waiters.size + 1)
        if (isServed) this.#grant(waiter, this.#client.pickNode(nodes, waiter.isPreferred))
        else this.#shed(waiter)
      }
    }
  }

  /** @param {Waiter} waiter */
  #shed(waiter) {
    waiter.until = -Infinity
    waiter.wake?.()
  }

  /**
   * @param {Waiter} waiter
   * @param {Node} node
   */
  #grant(waiter, node) {
    const { size, slots, kind, wake } = waiter
    const window = this.#windowOf(node)
    window.inFlight += slots
    if (kind === 'retry') this.#tokens--

    waiter.permit = { queue: this, node, window, size, slots, grantedAt: performance.now(), hasWaited: Boolean(wake) }
    this.#permits.add(waiter.permit)
    wake?.()
  }

  /** @param {Node} node */
  #windowOf(node) {
    return /** @type {SendWindow} */ (this.#windows.get(node))
  }
}
