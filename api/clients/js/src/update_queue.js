// Makes a client's updates of a key wait in order, because each write would fail the conditions of all the others.
//
// The queue admits a caller as the leader of a group, which can invite the next waiters to share its read and its write.
// It follows the same rules as the Go package internal/feature/keyqueue, whose testdata/traces.json defines them by examples.
// Times are in milliseconds.

import { untilAborted } from './signals.js'

/** @import { HengeError } from './errors.js' */

// How long after its first function a group invites waiters, and how long it waits for the function of each.
export const MAX_SHARE_TIME = 25
// A caller whose function runs for longer loses its place, because it may be waiting for a nested update.
const MAX_HOLD_TIME = 250
// Groups that write nothing do not conflict, so after this many in a row, each makes room for one more.
const TOLERATED_UNWRITTEN = 2

/**
 * How a group has ended. It is abandoned if a request has failed or its leader has left.
 * @typedef {'written' | 'rejected' | 'unwritten' | 'abandoned'} Outcome
 */

/** The updates of one key. It exists as long as it has a caller or a group. */
export class UpdateQueue {
  callers = 0
  groups = 0
  holds = 0 // no leader is admitted while there is one; see Place.hold
  lastTicket = 0
  /** @type {Place[]} By ticket. */
  waiting = []

  unwritten = 0 // consecutive groups that have ended without a write
  failedTicket = 0 // lastTicket at the latest failure; 0 if a request has succeeded since
  giveUpAges = [Infinity, Infinity] // of the last two callers that gave up
  serviceTime = 0 // the duration of the last group that wrote
  commitTime = 0 // the part of it that followed the read

  // What the groups have learned about the key.
  policy = ''
  maxSize = 0 // of the values that were read

  #onIdle

  /** @param {() => void} onIdle */
  constructor(onIdle) {
    this.#onIdle = onIdle
  }

  /** Admits leaders up to the queue's limit. */
  dispatch() {
    if (this.holds > 0) return

    while (this.waiting.length > 0 && this.groups < Math.max(1, this.unwritten - TOLERATED_UNWRITTEN)) {
      // If no waiter is likely to finish, the newest has the best chance.
      const leader = this.firstLasting(performance.now() + 2 * this.serviceTime) ?? this.waiting[this.waiting.length - 1]
      leader.admit()
    }
    if (this.callers === 0 && this.groups === 0) this.#onIdle()
  }

  /**
   * Returns the first waiter that is not expected to give up before the given time. A signal does not reveal its
   * deadline, so a waiter is expected to wait as long as the last two that gave up, unless it has already waited longer.
   * @param {number} until
   */
  firstLasting(until) {
    const now = performance.now()
    const timeout = Math.max(...this.giveUpAges)
    return this.waiting.find(({ canCancel, arrivedAt }) => !canCancel || arrivedAt + timeout <= now || arrivedAt + timeout > until)
  }
}

/** A caller's place in the queue of a key, which it must leave. */
export class Place {
  arrivedAt = performance.now()
  /** @type {object | undefined} The turn that the caller has yet to receive. */
  turn
  /** @type {Group | undefined} Ends when the caller leaves. */
  group
  #isWaiting = false
  #hasLeft = false
  #resume = () => {}
  #onLeave = () => {}
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #holdTimer

  /**
   * @param {Map<string, UpdateQueue>} queues
   * @param {string} name
   * @param {{options: string, canCancel: boolean, isAlone?: boolean}} caller Callers share only if their options are equal.
   */
  constructor(queues, name, { options, canCancel, isAlone = false }) {
    this.queue = queues.get(name) ?? new UpdateQueue(() => queues.delete(name))
    queues.set(name, this.queue)
    this.queue.callers++
    this.ticket = ++this.queue.lastTicket
    this.options = options
    this.canCancel = canCancel
    this.isAlone = isAlone // it is the only member of its groups
    this.requeue()
  }

  /**
   * Returns a Group to lead, an invitation, the HengeError of an outage, or nothing if a signal has aborted.
   * @param {AbortSignal[]} signals
   */
  async wait(signals) {
    this.requeue()
    if (!this.turn) await untilAborted(new Promise(resolve => { this.#resume = () => resolve(undefined) }), signals)

    const { turn } = this
    this.turn = undefined
    return turn
  }

  /** Returns a caller that needs another turn to its original position. */
  requeue() {
    if (this.#isWaiting || this.turn || this.#hasLeft) return

    const { waiting } = this.queue
    waiting.splice(waiting.findLastIndex(other => other.ticket < this.ticket) + 1, 0, this)
    this.#isWaiting = true
    this.#endHold()
    this.queue.dispatch()
  }

  /**
   * Keeps the position of an invited caller whose group has stopped waiting for its function. Nobody is admitted until
   * the caller requeues or leaves, or its function has run for as long as a leader's may.
   */
  hold() {
    if (this.#hasLeft) return

    this.isAlone = true
    this.queue.holds++
    this.#holdTimer = setTimeout(() => {
      this.#endHold()
      this.queue.dispatch()
    }, MAX_HOLD_TIME - MAX_SHARE_TIME)
  }

  /**
   * Calls back when the caller leaves, or at once if it has. The callback replaces any earlier one.
   * @param {() => void} callback
   */
  onLeave(callback) {
    if (this.#hasLeft) callback()
    else this.#onLeave = callback
  }

  admit() {
    this.queue.groups++
    this.group = new Group(this)
    this.wake(this.group)
  }

  /** @param {object} turn */
  wake(turn) {
    this.#stopWaiting()
    this.turn = turn
    this.#resume()
  }

  /** @param {{hasGivenUp: boolean}} caller */
  leave({ hasGivenUp }) {
    const { queue } = this
    if (hasGivenUp) queue.giveUpAges = [performance.now() - this.arrivedAt, queue.giveUpAges[0]]
    this.#hasLeft = true
    this.#stopWaiting()
    this.#endHold()
    this.#onLeave()
    this.group?.finish('abandoned')
    queue.callers--
    queue.dispatch()
  }

  #endHold() {
    if (this.#holdTimer === undefined) return
    clearTimeout(this.#holdTimer)
    this.#holdTimer = undefined
    this.queue.holds--
  }

  #stopWaiting() {
    if (this.#isWaiting) this.queue.waiting.splice(this.queue.waiting.indexOf(this), 1)
    this.#isWaiting = false
  }
}

/** One read of a key, the functions of its members, and at most one write. */
export class Group {
  isLate = false // it has ended because the leader's function was slow
  #leader
  #lastTicket = 0
  #admittedAt = performance.now()
  #ranAt = Infinity // when the leader's function began
  #hasEnded = false

  /** @param {Place} leader */
  constructor(leader) {
    this.#leader = leader
    this.queue = leader.queue
  }

  /** Excludes later arrivals from the group, because the read may miss a write that precedes their call. */
  beginRead() {
    this.#lastTicket = this.queue.lastTicket
  }

  /**
   * Runs the leader's function, and ends the group if that takes too long.
   * @template R
   * @param {() => Promise<R>} change
   */
  async run(change) {
    this.#ranAt = performance.now()
    const timer = setTimeout(() => {
      this.isLate = true
      this.finish('unwritten')
    }, MAX_HOLD_TIME)
    try {
      return await change()
    } finally {
      clearTimeout(timer)
    }
  }

  /** Returns the next waiter, if it can join the group. Wake it with an invitation. */
  candidate() {
    const now = performance.now()
    const ranAt = Math.min(this.#ranAt, now)
    if (this.#hasEnded || this.#leader.isAlone || now - ranAt >= MAX_SHARE_TIME) return undefined

    const place = this.queue.firstLasting(ranAt + 2 * this.queue.commitTime)
    if (!place || place.ticket > this.#lastTicket) return undefined
    return place.options === this.#leader.options && !place.isAlone ? place : undefined
  }

  /** Lets the group continue after its leader has left. */
  detach() {
    this.#leader.group = undefined
  }

  /**
   * Returns the signal for a write that has the changes of the given callers. It aborts when the last of them leaves,
   * because that caller may go on to read the key and to repeat its update.
   * @param {Place[]} writers
   */
  writeSignal(writers) {
    const controller = new AbortController()
    let remaining = writers.length
    for (const place of writers) {
      place.onLeave(() => {
        remaining--
        if (remaining === 0 && !this.#hasEnded) controller.abort()
      })
    }
    return controller.signal
  }

  /**
   * Records that a request has found the cluster unavailable. A caller that has waited through two such failures in a
   * row receives the error, or is admitted at once if its own requests would differ.
   * @param {HengeError} error
   */
  recordFailure(error) {
    const { queue } = this
    for (const place of queue.waiting.filter(({ ticket }) => ticket <= queue.failedTicket)) {
      if (place.options === this.#leader.options) place.wake(error)
      else place.admit()
    }
    queue.failedTicket = queue.lastTicket
  }

  /**
   * Ends the group unless it has ended, and admits the next leaders.
   * @param {Outcome} outcome
   */
  finish(outcome) {
    if (this.#hasEnded) return
    this.#hasEnded = true

    const { queue } = this
    if (outcome !== 'abandoned') queue.failedTicket = 0
    if (outcome === 'unwritten') queue.unwritten++
    if (outcome === 'written') {
      queue.unwritten = 0
      queue.serviceTime = performance.now() - this.#admittedAt
      queue.commitTime = performance.now() - this.#ranAt
    }
    queue.groups--
    queue.dispatch()
  }
}
