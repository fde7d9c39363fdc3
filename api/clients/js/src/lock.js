// Locks with leases and fencing tokens, as specified in docs/locks.md. Times are in milliseconds.

import { Call } from './call.js'
import { HengeError } from './errors.js'
import { warn } from './options.js'
import { IS_BROWSER } from './send_queue.js'
import { sleepUntil } from './signals.js'
import * as wire from './wire.js'

/** @import { Client } from './client.js' */
/** @import { Key, Lease, LockOptions } from './types.js' */

const DEFAULT_TTL = 15_000
// Fractions of the TTL. The last tenth is a margin for clock offsets, and for the holder to stop.
const LEASE_FRACTION = 0.9
const RENEWAL_FRACTION = 1 / 3
const RETRY_FRACTION = 1 / 20
const INITIAL_POLL_DELAY = 20
const MAX_POLL_DELAY = 500
// A contender that gives up waits this long for a request that may leave a claim.
const WITHDRAWAL_TIMEOUT = 2000

// A static import would keep the package from loading in a browser. The edge runtime of Next.js has a
// getBuiltinModule that throws, and other runtimes that imitate Node.js may have none.
const asyncHooks = IS_BROWSER ? undefined : Reflect.get(globalThis, 'process').getBuiltinModule?.('node:async_hooks')
/** Holds the contenders whose work has started the running code. */
const enclosingLocks = asyncHooks && new asyncHooks.AsyncLocalStorage()

const readClocks = () => ({ monotonic: performance.now(), wall: Date.now() })

/** One use of a lock. All its requests name the same holder, so that a failed one does not block its retries. */
export class Contender {
  #client
  #name
  #key
  #path
  #ttl
  #wait
  #signal
  #holder
  #token = 0 // of the latest grant
  #mayHaveClaim = false // the latest request may have left a claim, although it returned no token
  #started = readClocks() // before the last successful request
  #lease = new AbortController()

  /**
   * @param {Client} client
   * @param {string} bucket
   * @param {Key} name
   * @param {LockOptions} options
   */
  constructor(client, bucket, name, { ttl = DEFAULT_TTL, wait = Infinity, holder = 'js', signal }) {
    wire.checkKey(name)
    this.#client = client
    this.#name = `lock "${name}" in bucket ${bucket}`
    this.#key = wire.percentEncode(name)
    this.#path = `/v1/buckets/${bucket}/locks/${this.#key}`
    this.#ttl = wire.toMilliseconds('ttl', ttl)
    this.#wait = wire.toMilliseconds('wait', wait)
    this.#signal = signal
    this.#holder = `${holder}.${wire.randomID().slice(0, 16)}`
  }

  /**
   * @template R
   * @param {(lease: Lease) => R | Promise<R>} work
   */
  async hold(work) {
    if (typeof work !== 'function') throw new TypeError('lock takes a name, a function, and then the options')
    /** @type {Contender[]} */
    const enclosing = (enclosingLocks?.getStore() ?? []).filter((/** @type {Contender} */ outer) => outer.#isHeld())
    try {
      await this.#acquire(enclosing)
    } catch (error) {
      await this.#withdraw()
      throw error
    }

    const background = Promise.all([this.#keepAlive(), this.#watchExpiry()])
    const isHeld = () => this.#isHeld()
    const { signal } = this.#lease
    const check = () => {
      if (!isHeld()) throw signal.reason
    }
    try {
      const lease = { token: this.#token, signal, check, get held() { return isHeld() } }
      const result = await (enclosingLocks ? enclosingLocks.run([...enclosing, this], work, lease) : work(lease))
      check()
      return result
    } finally {
      const wasHeld = isHeld()
      this.#end('it has been released')
      await background // a renewal that arrived after the release could block the next holder
      if (wasHeld) await this.#release()
    }
  }

  /** @param {Contender[]} enclosing */
  async #acquire(enclosing) {
    const began = performance.now()
    const end = began + this.#wait
    const { closed } = this.#client
    let hasResponded = false
    for (let delay = INITIAL_POLL_DELAY; ; delay = Math.min(2 * delay, MAX_POLL_DELAY)) {
      try {
        return await this.#tryAcquire(closed)
      } catch (error) {
        if (!(error instanceof HengeError)) throw error
        if (enclosing.some(outer => outer.#holder === error.problem.holder)) this.#checkDeadlock(error, began)

        // If no node has ever responded, the URLs are probably wrong, and waiting would hide that.
        hasResponded ||= 'status' in error.problem
        const isTransient = error.code === 'held' || (error.retryable && hasResponded)
        if (!isTransient || performance.now() >= end) throw error
      }

      const retryAt = Math.min(performance.now() + delay * (1 + Math.random()) / 2, end)
      await sleepUntil(retryAt, this.#signal ? [closed, this.#signal] : [closed])
    }
  }

  /** @param {AbortSignal} closed */
  async #tryAcquire(closed) {
    // A failover can use up most of a short lease. The second request goes straight to a node that responds.
    for (let attempt = 0; attempt < 2; attempt++) {
      // An abandoned request could store its claim after our withdrawal, so an abort lets it finish.
      const call = new Call(this.#client, this.#name, { signal: this.#signal, grace: WITHDRAWAL_TIMEOUT })
      this.#throwIfEnded(closed)
      this.#started = readClocks()
      await this.#requestGrant(call)
      this.#throwIfEnded(closed)
      if (this.#timeLeft() > 0) return
    }

    const detail = `${this.#name}: the lease expired before the grant arrived; use a longer TTL`
    throw new HengeError({ code: 'timeout', detail, retryable: true })
  }

  /** @param {Call} call */
  async #requestGrant(call) {
    try {
      this.#token = await this.#claim(call, 'POST', {})
      this.#mayHaveClaim = false
    } catch (error) {
      const isRejected = error instanceof HengeError && (error.code === 'held' || (!error.retryable && error.problem.status < 500))
      this.#mayHaveClaim = !isRejected
      throw error
    }
  }

  /** Leaves the lock free after an acquisition that has failed. */
  async #withdraw() {
    // Only a granted token may be released, because any other could end the lease of a rival.
    if (this.#mayHaveClaim) {
      try {
        const timeout = Math.min(WITHDRAWAL_TIMEOUT, this.#client.timeout)
        await this.#requestGrant(new Call(this.#client, this.#name, { timeout }))
      } catch (/** @type {any} */ error) {
        if (this.#mayHaveClaim) warn(`cannot withdraw from ${error.message}; it may stay held for one TTL`)
      }
    }
    if (this.#token) await this.#release()
  }

  /**
   * Limits an endless wait that the holder's own work has started. It does not fail at once, because work that does not
   * await the call will release the lock, and we cannot tell the two apart.
   * @param {HengeError} error
   * @param {number} began
   */
  #checkDeadlock(error, began) {
    if (this.#wait < Infinity || this.#signal) return

    const detail = `${this.#name}: probable deadlock, because it is requested by its holder; locks are not reentrant`
    warn(`${detail}; if the holder does not await this call, pass the option wait`)
    if (performance.now() - began >= this.#ttl) throw new HengeError({ ...error.problem, detail, retryable: false })
  }

  /** @param {AbortSignal} closed */
  #throwIfEnded(closed) {
    this.#signal?.throwIfAborted()
    if (closed.aborted) throw new HengeError({ code: 'closed', detail: `${this.#name}: the client was closed` })
  }

  async #keepAlive() {
    let retryAt = 0
    for (;;) {
      await sleepUntil(Math.max(this.#started.monotonic + RENEWAL_FRACTION * this.#ttl, retryAt), [this.#lease.signal])
      if (!this.#isHeld()) return

      const started = readClocks()
      try {
        const call = new Call(this.#client, this.#name, { timeout: this.#timeLeft(), isRenewal: true })
        await this.#claim(call, 'PUT', { token: this.#token })
        if (this.#isHeld()) this.#started = started // a lease that has expired stays lost
      } catch (/** @type {any} */ error) {
        if (error.code === 'lost') this.#end('another holder has taken it, or its key was deleted')
        retryAt = performance.now() + RETRY_FRACTION * this.#ttl
      }
    }
  }

  /** Aborts the lease's signal on time, even while a renewal is waiting for its response. */
  async #watchExpiry() {
    while (this.#isHeld()) await sleepUntil(performance.now() + this.#timeLeft(), [this.#lease.signal])
  }

  /** Reads the clocks, because a process that resumes from a pause may run before its timers. */
  #isHeld() {
    if (this.#timeLeft() <= 0) this.#end('no renewal succeeded within the TTL')
    return !this.#lease.signal.aborted
  }

  #timeLeft() {
    // The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
    const age = Math.max(performance.now() - this.#started.monotonic, Date.now() - this.#started.wall)
    return LEASE_FRACTION * this.#ttl - age
  }

  /** @param {string} reason */
  #end(reason) {
    this.#lease.abort(new HengeError({ code: 'lost', detail: `${this.#name} was lost: ${reason}` }))
  }

  /**
   * Acquires or renews the lock, and returns its token.
   * @param {Call} call
   * @param {string} method
   * @param {{token?: number}} fields
   * @returns {Promise<number>}
   */
  async #claim(call, method, fields) {
    const claim = { ...fields, holder: this.#holder, ttl: wire.encodeDuration(this.#ttl) }
    const headers = { 'Henge-Key': this.#key, 'Content-Type': 'application/json' }
    const { body } = await call.send(this.#path, { method, headers, body: wire.encodeText(JSON.stringify(claim)) })
    return call.parse(wire.decodeText(body)).token
  }

  /** Releases the lock. A failure only warns, because the caller's work is complete and must not be repeated. */
  async #release() {
    const path = `${this.#path}?holder=${wire.percentEncode(this.#holder)}&token=${this.#token}`
    try {
      await new Call(this.#client, this.#name).send(path, { method: 'DELETE', headers: { 'Henge-Key': this.#key } })
    } catch (/** @type {any} */ error) {
      // The retry of a release may find the next holder.
      if (error.code !== 'lost') warn(`cannot release ${error.message}; it becomes free within its TTL`)
    }
  }
}
